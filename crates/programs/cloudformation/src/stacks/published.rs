//! The outputs of all stacks, for `Fn::GetStackOutput`.
//!
//! They are copied here because a request holds the lock of its own account and Region. If it took
//! a second one, two stacks that read each other could wait forever.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::resources::Tags;
use crate::stacks::Stack;
use crate::stacks::status::Status;
use crate::template::stack_outputs::StackName;

/// What others can learn about a stack, and what decides whether they may.
pub(crate) struct Publication {
    pub(crate) stack_id: String,
    pub(crate) tags: Tags,
    pub(crate) outputs: BTreeMap<String, String>,
}

#[derive(Default)]
pub(crate) struct Published(Mutex<BTreeMap<StackName, Arc<Publication>>>);

impl Published {
    pub(crate) fn find(&self, name: &StackName) -> Option<Arc<Publication>> {
        self.0.lock().get(name).cloned()
    }

    pub(super) fn update(&self, stack: &Stack) {
        let name = StackName::of(&stack.place);
        let mut all = self.0.lock();
        if stack.status == Status::DeleteComplete {
            // A newer stack may have the name by now.
            if all.get(&name).is_some_and(|known| known.stack_id == stack.place.stack_id) {
                all.remove(&name);
            }
            return;
        }
        let tags = stack.deployment.as_ref().map(|deployment| deployment.proposal.tags.clone());
        let outputs =
            stack.outputs.iter().map(|output| (output.name.clone(), output.value.clone()));
        let publication = Publication {
            stack_id: stack.place.stack_id.clone(),
            tags: tags.unwrap_or_default(),
            outputs: outputs.collect(),
        };
        all.insert(name, Arc::new(publication));
    }
}
