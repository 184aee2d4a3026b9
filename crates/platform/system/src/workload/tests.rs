use futures::FutureExt as _;
use tokio::sync::oneshot;

use super::claim::MEMORY_BYTES;
use super::*;

fn claim(workload: &Workload, account: u64, principal: &str) -> Claim {
    workload.claim(format!("{account:012}").parse().unwrap(), Lane::Queries, principal)
}

#[tokio::test(start_paused = true)]
async fn a_principal_has_one_turn_and_an_account_has_two() {
    let workload = Workload::default();
    let _first = claim(&workload, 1, "reader").turn().await.unwrap();
    assert_eq!(claim(&workload, 1, "reader").turn().await.unwrap_err(), Overload::Busy);
    let _second = claim(&workload, 1, "administrator").turn().await.unwrap();
    assert_eq!(claim(&workload, 1, "third").turn().await.unwrap_err(), Overload::Busy);
    assert!(claim(&workload, 2, "reader").turn().await.is_ok());
}

#[tokio::test]
async fn a_job_stops_when_nobody_waits_for_it() {
    let claim = claim(&Workload::default(), 1, "reader");
    let (ended, ending) = oneshot::channel();
    let endless = claim.run(|budget| {
        let reason = std::iter::repeat_with(|| budget.check()).find_map(Result::err);
        ended.send(reason).map_err(|_| ServiceError::internal())
    });
    assert_eq!(endless.now_or_never(), None);
    assert_eq!(ending.await, Ok(Some(Overload::Cancelled)));
}

#[test]
fn allocations_add_up_unless_they_are_temporary() {
    let budget = Budget::default();
    assert_eq!(budget.temporarily(|| budget.allocate(100 << 20)), Ok(()));
    assert_eq!(budget.allocate(100 << 20), Ok(()));
    assert_eq!(budget.allocate(100 << 20), Err(Overload::TooLarge));
}

#[tokio::test(start_paused = true)]
async fn work_that_outlives_its_request_keeps_the_memory_reserved() {
    let claim = claim(&Workload::default(), 1, "reader");
    let admission = claim.admit(1_000).await.unwrap();
    let detached = admission.serve(async { Some(in_current_admission(async {})) }).await;
    assert_eq!(claim.reserve(MEMORY_BYTES).await.unwrap_err(), Overload::Busy);
    drop(detached);
    assert!(claim.reserve(MEMORY_BYTES).await.is_ok());
}

#[tokio::test]
async fn unread_responses_stop_only_their_principal() {
    let workload = Workload::default();
    let unread = claim(&workload, 1, "reader").hold(32 << 20);
    assert_eq!(claim(&workload, 1, "reader").admit(0).await.unwrap_err(), Overload::Busy);
    assert!(claim(&workload, 1, "administrator").admit(0).await.is_ok());
    drop(unread);
    assert!(claim(&workload, 1, "reader").admit(0).await.is_ok());
}

#[test]
fn light_users_pause_for_each_other_but_not_for_heavy_ones() {
    let workload = Workload::default();
    let always = Instant::now() + Duration::from_hours(1);
    workload.note_key_use("444455556666".parse().unwrap(), always);
    let pauses = |principal: &str, millis| {
        !claim(&workload, 1, principal)
            .charge_and_get_pause(Duration::from_millis(millis))
            .is_zero()
    };
    assert!(pauses("reader", 10_000));
    assert!(!pauses("administrator", 1));
    assert!((0..100).any(|user| pauses(&user.to_string(), 100)));
}

#[tokio::test]
async fn work_in_steps_never_runs_on_the_thread_of_its_caller() {
    let work = async {
        let before = std::thread::current().id();
        tokio::task::yield_now().await;
        [before, std::thread::current().id()]
    };
    let threads = claim(&Workload::default(), 1, "reader").run_in_steps(work).await.unwrap();
    assert!(!threads.contains(&std::thread::current().id()));
}
