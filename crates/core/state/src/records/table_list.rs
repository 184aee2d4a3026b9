//! List of all tables of a Region. A table is declared here and nowhere else.
//!
//! The number of a table is the first byte of the ids of its rows; it is never given a second
//! meaning. [`crate::records::rows`] turns the list into the types of rows and ids,
//! [`crate::tables`] into the maps that hold them.

/// Passes all tables of a Region to a macro.
macro_rules! region_tables {
    ($with:ident) => {
        $with! {
            rows #[derive(Clone, Debug, PartialEq, Eq)] Row;
            ids #[derive(Clone, Debug, PartialEq, Eq)] RowId;
            storage RegionTables;
            nested 14..=21 | 36..=38 | 95..=96 | 142..=142 Identity(IdentityRow, IdentityRowId)
                in identities: IdentityTable;

            /// The clock of the Region.
            1 Meta(Meta), version |_| 1, in meta: Meta;

            /// A KMS key.
            2 Key(Arc<KeyRecord>), version |_| 1,
                id (key_id: KeyId) = |row| row.key_id,
                in keys: KeyTable;

            /// A version of the material of a key.
            3 Material(Arc<MaterialRecord>), version |_| 1,
                id (key_id: KeyId, material_id: KeyMaterialId) =
                    |row| (row.key_id, row.material_id),
                in materials: OrdMap<(KeyId, KeyMaterialId), Arc<MaterialRecord>>;

            /// An alias.
            4 Alias(Arc<AliasRecord>), version |_| 1,
                id (account: AccountId, name: AliasName) = |row| (row.account, row.name.clone()),
                in aliases: AliasTable;

            /// The tags of a key.
            5 Tags(Arc<TagsRecord>), version |_| 1,
                id (key_id: KeyId) = |row| row.key_id,
                in tags: OrdMap<KeyId, Arc<TagsRecord>>;

            /// The policy of a key, unless it has the default policy.
            6 Policy(Arc<PolicyRecord>), version |_| 1,
                id (key_id: KeyId) = |row| row.key_id,
                in policies: OrdMap<KeyId, Arc<PolicyRecord>>;

            /// A key that seals key material and other secrets.
            7 DomainKey(Arc<WrappedDomainKey>), version |_| 1,
                id (id: DomainKeyId) = |row| row.id,
                in domain_keys: DomainKeyTable;

            /// A message for another Region, or an event of this one.
            8 Outbox(Arc<OutboxRow>), version |row| row.message.format(),
                id (region: Region, sequence: u64) = |row| (row.to.clone(), row.sequence),
                in outbox: OrdMap<(Region, u64), Arc<OutboxRow>>;

            /// Positions in the outboxes of a link, with the Region at its other end.
            9 Cursor((Region, LinkCursor)), version |_| 1,
                id (region: Region) = |row| row.0.clone(),
                in cursors: OrdMap<Region, (Region, LinkCursor)>;

            /// Rotation and import of a version of key material.
            10 Version(Arc<VersionRecord>), version |_| 2,
                id (key_id: KeyId, material_id: KeyMaterialId) =
                    |row| (row.key_id, row.material_id),
                in versions: OrdMap<(KeyId, KeyMaterialId), Arc<VersionRecord>>;

            /// Rotation settings of a key.
            11 Rotation(Arc<RotationRecord>), version |_| 2,
                id (key_id: KeyId) = |row| row.key_id,
                in rotations: OrdMap<KeyId, Arc<RotationRecord>>;

            /// A grant.
            12 Grant(Arc<GrantRecord>), version |_| 2,
                id (key_id: KeyId, grant_id: GrantId) = |row| (row.key_id, row.grant_id),
                in grants: GrantTable;

            /// Start of the period for which last uses of keys are known.
            13 UsageTracking(Timestamp), version |_| 2, in usage_tracked_since: Option<Timestamp>;

            /// The last use of a key.
            13 Usage(Arc<UsageRecord>), version |_| 2,
                id (key_id: KeyId) = |row| row.key_id,
                in last_uses: OrdMap<KeyId, Arc<UsageRecord>>;

            /// A shared change that a forced failover has undone.
            22 LostChange(Arc<LostChange>), version |_| 4,
                id (number: u64) = |row| row.number,
                in lost_changes: OrdMap<u64, Arc<LostChange>>;

            /// The former role of a key, until its new primary has announced itself.
            23 PrimacyNote(PrimacyNote), version |_| 4,
                id (key_id: KeyId) = |row| row.key_id,
                in primacy_notes: OrdMap<KeyId, PrimacyNote>;

            /// Progress of a resynchronization.
            24 Resync(Arc<ResyncProgress>), version |_| 4,
                id (region: Region) = |row| row.to.clone(),
                in resyncs: OrdMap<Region, Arc<ResyncProgress>>;

            /// Results of comparisons with another Region, with its name.
            25 LinkHealth((Region, LinkHealth)), version |_| 4,
                id (region: Region) = |row| row.0.clone(),
                in link_health: OrdMap<Region, (Region, LinkHealth)>;

            /// The home of identities, if it was moved by force.
            26 ForcedHome(ForcedHome), version |_| 4, in forced_home: Option<ForcedHome>;

            /// A change of an identity that a forced move of their home has undone.
            27 LostIdentity(Arc<LostIdentityChange>), version |_| 4,
                id (number: u64) = |row| row.number,
                in lost_identities: OrdMap<u64, Arc<LostIdentityChange>>;

            /// The storage format; 4 without this row. Its version keeps an old program from
            /// opening converted data.
            28 Format(u8), version |format| if *format < 16 { 5 } else { ROW_FORMAT.min(*format) },
                in format: Option<u8>;

            /// End of the time in which nothing is deleted and no imported material expires.
            29 DeletionHold(Timestamp), version |_| 5, in deletion_hold: Option<Timestamp>;

            /// An account whose last user was deleted. It gets no first administrator again.
            30 EmptiedAccount(AccountId), version |_| 5,
                id (account: AccountId) = |account| *account,
                in emptied_accounts: OrdSet<AccountId>;

            /// Signed promotions for a role.
            31 SignedPromotions(Arc<SignedPromotions>), version |_| 6,
                id (role: Role) = |row| row.role,
                in signed_promotions: OrdMap<Role, Arc<SignedPromotions>>;

            /// Present if forced changes of other Regions need a signed promotion.
            32 SignedPromotionsRequired(()), version |()| 6,
                in signed_promotions_required: Option<()>;

            /// A key whose primary was named by a third Region, and has not announced its rotation
            /// settings yet.
            33 RotationAwaited(KeyId), version |_| 6,
                id (key_id: KeyId) = |key_id| *key_id,
                in rotation_awaited: OrdSet<KeyId>;

            /// Present for an AWS managed key.
            34 ManagedKey(KeyId), version |_| 7,
                id (key_id: KeyId) = |key_id| *key_id,
                in managed_keys: OrdSet<KeyId>;
            /// A custom key store.
            39 KeyStore(Arc<KeyStoreRecord>), version |_| 8,
                id (account: AccountId, id: KeyStoreId) = |row| (row.account, row.id),
                in key_stores: OrdMap<(AccountId, KeyStoreId), Arc<KeyStoreRecord>>;
            /// Present for a key in a custom key store.
            40 StoreKey(Arc<StoreKeyRecord>), version |_| 8,
                id (key_id: KeyId) = |row| row.key_id,
                in store_keys: StoreKeyTable;
            /// A deleted key whose backing key is still in the HSMs.
            41 DeletedHsmKey(Arc<DeletedHsmKey>), version |_| 8,
                id (key_id: KeyId) = |row| row.key_id,
                in deleted_hsm_keys: OrdMap<KeyId, Arc<DeletedHsmKey>>;
            /// The newest restore of this Region.
            42 Restore(Restore), version |_| 9, in restore: Option<Restore>;
            /// The newest backup.
            43 LastBackup(LastBackup), version |_| 9, in last_backup: Option<LastBackup>;
            /// The number of operators who must approve irreversible actions.
            44 Quorum(u8), version |_| 9, in quorum: Option<u8>;
            /// An action, and the operators who have approved it.
            45 ActionRequest(Arc<ActionRequest>), version |_| 9,
                id (action: String) = |row| row.action.clone(),
                in action_requests: OrdMap<String, Arc<ActionRequest>>;
            /// Present for a key whose deletion operators must approve.
            46 ProtectedKey(KeyId), version |_| 9,
                id (key_id: KeyId) = |key_id| *key_id,
                in protected_keys: OrdSet<KeyId>;
            /// Approvals that an action has used. They are kept at least until they expire.
            47 UsedApprovals(Arc<ActionRequest>), version |_| 10,
                id (action: String) = |row| row.action.clone(),
                in used_approvals: OrdMap<String, Arc<ActionRequest>>;
            /// A revocation whose owner isn't known here.
            48 Revocation(Revocation), version |_| 11,
                id (id: AccessKeyId) = |row| row.id.clone(),
                in revocations: RevocationTable;
            /// Present for another Region that reads revocations.
            49 RevocationReader(Region), version |_| 11,
                id (region: Region) = Region::clone,
                in revocation_readers: OrdSet<Region>;
            /// Session tokens that were issued until this time are refused.
            50 SessionsEnded(Timestamp), version |_| 11, in sessions_ended: Option<Timestamp>;
            /// The name of this Raft group.
            51 OwnGroup(GroupId), version |_| 11, in own_group: Option<GroupId>;
            /// The accepted group of another Region.
            52 PeerGroup(Arc<PeerGroup>), version |_| 11,
                id (region: Region) = |row| row.region.clone(),
                in peer_groups: OrdMap<Region, Arc<PeerGroup>>;
            /// A group of this Region that has superseded this one.
            53 Successor(Successor), version |_| 11, in successor: Option<Successor>;
            /// The nodes of another Region.
            54 PeerMembers(Arc<PeerMembers>), version |_| 11,
                id (region: Region) = |row| row.region.clone(),
                in peer_members: OrdMap<Region, Arc<PeerMembers>>;
            /// Number and address of a node that has not joined since the restore.
            55 ExpectedNode((u64, String)), version |_| 11,
                id (node: u64) = |row| row.0,
                in expected_nodes: OrdMap<u64, (u64, String)>;
            /// A disagreement about the primary of a key.
            56 Dispute(Dispute), version |_| 11,
                id (key_id: KeyId) = |row| row.key_id,
                in disputes: OrdMap<KeyId, Dispute>;
            /// A role that this Region has taken by force, and the Region that had it.
            57 FormerOwner((Role, Region)), version |_| 11,
                id (role: Role) = |row| row.0,
                in former_owners: OrdMap<Role, (Role, Region)>;
            /// Number and description of a change that a restore has lost.
            58 MissingChange((u64, String)), version |_| 11,
                id (number: u64) = |row| row.0,
                in missing_changes: OrdMap<u64, (u64, String)>;
            /// The recipient of backups.
            59 RecoveryRecipient(Arc<RecoveryRecipient>), version |_| 11,
                in recovery_recipient: Option<Arc<RecoveryRecipient>>;
            /// Fingerprints of the authorities under which the stored approvals were verified.
            60 Authorities(BTreeSet<String>), version |_| 11,
                in authorities: Option<BTreeSet<String>>;
            /// The plan of this Region for automatic failover.
            61 OwnPlan(Arc<OwnPlan>), version |_| 12, in own_plan: Option<Arc<OwnPlan>>;
            /// A plan in which this Region is the standby.
            62 Watch(Arc<Watch>), version |_| 12,
                id (owner: Region) = |row| row.plan.terms.owner.clone(),
                in watches: OrdMap<Region, Arc<Watch>>;
            /// A role of that Region that has moved or was released since its last matching offer.
            63 Unsettled((Region, Role)), version |_| 12,
                id (owner: Region, role: Role) = |row| (row.0.clone(), row.1),
                in unsettled: OrdSet<(Region, Role)>;
            /// A plan in which this group is the witness.
            64 Case(Arc<Case>), version |_| 12,
                id (owner: Region) = |row| row.plan.terms.owner.clone(),
                in cases: OrdMap<Region, Arc<Case>>;
            /// The mandates for the roles of a Region.
            65 Mandates(Arc<Mandates>), version |_| 12,
                id (owner: Region) = |row| row.owner.clone(),
                in mandates: OrdMap<Region, Arc<Mandates>>;
            /// An alarm, a topic, a subscription, a rule, a quota, a log group or a metric filter.
            66 Definition(Arc<Definition>), version |row| row.kind().format(),
                id (account: AccountId, kind: Kind, name: String) =
                    |row| (row.account, row.kind(), row.name.clone()),
                in definitions: DefinitionTable;
            /// An item of the history of an alarm, with its number.
            67 AlarmHistory((u64, Arc<HistoryItem>)), version |_| 13,
                id (account: AccountId, number: u64) = |row| (row.1.account, row.0),
                in alarm_history: HistoryTable;
            /// A notification that waits for a subscription.
            68 Delivery(Arc<Delivery>), version |row| row.notification.message.format(),
                id (account: AccountId, subscription: String, number: u64) =
                    |row| (row.notification.account, row.subscription.clone(), row.number),
                in deliveries: DeliveryTable;
            /// The highest number that one of the last three tables has used.
            69 MonitoringCounter(u64), version |_| 13, in monitoring_counter: Option<u64>;
            /// The key that signs notifications.
            70 NotificationKey(Arc<NotificationKey>), version |_| 13,
                in notification_key: Option<Arc<NotificationKey>>;
            /// The `cluster_id` of the deployment that this data belongs to.
            71 Deployment(Arc<str>), version |_| 14, in deployment: Option<Arc<str>>;
            /// One of the newest leaders of this Raft group.
            72 Tenure(Tenure), version |_| 14,
                id (first_index: u64) = |row| row.first_index,
                in tenures: OrdMap<u64, Tenure>;
            /// The owner of the identities, and the rank of this Region's copy.
            73 IdentityRecord(Arc<Record>), version |_| 15, in identity_record: Option<Arc<Record>>;
            /// What another Region has last reported about its copy of the identities.
            74 IdentityReport(Arc<PeerReport>), version |_| 15,
                id (region: Region) = |row| row.region.clone(),
                in identity_reports: OrdMap<Region, Arc<PeerReport>>;
            /// A row of identities from a transfer that is not complete yet.
            75 StagedIdentity(Arc<StagedRow>), version |_| 15,
                id (from: Region, id: IdentityRowId) = |row| (row.from.clone(), row.id.clone()),
                in staged_identities: OrdMap<(Region, IdentityRowId), Arc<StagedRow>>;
            /// One of the newest changes to identities.
            76 JournalEntry(Arc<JournalEntry>), version |_| 15,
                id (number: u64) = |row| row.number,
                in identity_journal: OrdMap<u64, Arc<JournalEntry>>;
            /// Present once key sets follow ownership records.
            77 SetSurvey(Arc<SetSurvey>), version |_| 15, in set_survey: Option<Arc<SetSurvey>>;
            /// The history of a key set, and what is unsettled about it.
            78 SetNotes(Arc<(KeyId, SetNotes)>), version |_| 15,
                id (key_id: KeyId) = |row| row.0,
                in set_notes: OrdMap<KeyId, Arc<(KeyId, SetNotes)>>;
            /// The progress of the exchange of key sets with another Region.
            79 SetExchange(Arc<(Region, SetExchange)>), version |_| 15,
                id (region: Region) = |row| row.0.clone(),
                in set_exchanges: OrdMap<Region, Arc<(Region, SetExchange)>>;
            /// The newest signed plan of a Region, as that Region has sent it.
            80 VouchedPlan(Arc<Plan>), version |_| 15,
                id (owner: Region) = |row| row.terms.owner.clone(),
                in vouched_plans: OrdMap<Region, Arc<Plan>>;
            /// A Region that an operator has removed, or has left out of a restore.
            81 FormerRegion(Region), version |_| 15,
                id (region: Region) = Region::clone,
                in former_regions: OrdSet<Region>;
            /// The partition in the ARNs of this Region.
            82 Partition(Partition), version |_| 15, in partition: Option<Partition>;
            /// The serial number of this Region's plan, if it has ended and is to be resumed.
            83 InterruptedPlan(u64), version |_| 15, in interrupted_plan: Option<u64>;
            /// A Region that an operator has removed with a command.
            84 Removal(Removal), version |_| 15,
                id (region: Region) = |row| row.region.clone(),
                in removals: OrdMap<Region, Removal>;
            /// The Regions that another one lists.
            85 RegionList(RegionList), version |_| 15,
                id (region: Region) = |row| row.region.clone(),
                in region_lists: OrdMap<Region, RegionList>;
            /// A Region that has seen data of this group which the group no longer has.
            86 DataLoss((Region, DataLoss)), version |_| 15,
                id (region: Region) = |row| row.0.clone(),
                in data_losses: OrdMap<Region, (Region, DataLoss)>;
            /// The dropped messages that another Region may have applied.
            87 DroppedMessages(Arc<DroppedMessages>), version |_| 15,
                id (to: Region) = |row| row.to.clone(),
                in dropped_messages: OrdMap<Region, Arc<DroppedMessages>>;
            /// The times of consecutive changes to identities.
            89 TimelinePage(Arc<TimelinePage>), version |_| 15,
                id (number: u64) = |row| row.number,
                in timeline: OrdMap<u64, Arc<TimelinePage>>;
            /// A timeline page from a transfer that is not complete yet.
            90 StagedTimelinePage((Region, Arc<TimelinePage>)), version |_| 15,
                id (from: Region, number: u64) = |row| (row.0.clone(), row.1.number),
                in staged_timelines: OrdMap<(Region, u64), (Region, Arc<TimelinePage>)>;
            /// A Region whose identities have another history, and the generation here at the time.
            91 RefusedHistory((Region, u32)), version |_| 15,
                id (region: Region) = |row| row.0.clone(),
                in refused_histories: OrdMap<Region, (Region, u32)>;
            /// A witnessed plan, and the last of its owner's messages that the standby must have.
            92 StandbyProgress((PlanId, u64)), version |_| 15,
                id (owner: Region) = |row| row.0.owner.clone(),
                in standby_progress: OrdMap<Region, (PlanId, u64)>;
            /// A revocation whose owner is known here.
            93 OwnedRevocation((RevocationOwner, Revocation)), version |_| 15,
                id (id: AccessKeyId) = |row| row.1.id.clone(),
                in owned_revocations: OwnedRevocationTable;
            /// A Region whose messages have a gap, and the commit time of the last one before it.
            94 LinkGap((Region, Timestamp)), version |_| 15,
                id (from: Region) = |row| row.0.clone(),
                in link_gaps: OrdMap<Region, (Region, Timestamp)>;
            /// Present from the conversion of identities without a record until their first one.
            97 UnrankedIdentities(()), version |()| 16, in unranked_identities: Option<()>;
            /// The end of a link in the data from which this identity home was restored.
            /// Present until the identities have a record.
            98 SentBeforeRestore(Arc<DroppedMessages>), version |_| 16,
                id (to: Region) = |row| row.to.clone(),
                in sent_before_restore: OrdMap<Region, Arc<DroppedMessages>>;
            /// How complete the last uses of access keys and roles are.
            99 UseTracking(Arc<UseTracking>), version |_| 16,
                in use_tracking: Option<Arc<UseTracking>>;
            /// The last use of an access key or role, with a number that rises with each change.
            100 CredentialUse((u64, Arc<CredentialUse>)), version |_| 16,
                id (credential: Credential) = |row| row.1.credential.clone(),
                in credential_uses: OrdMap<Credential, (u64, Arc<CredentialUse>)>;
            /// New material for a key's next rotation. It waits here until a backup has it.
            120 PreparedMaterial(Arc<MaterialRecord>), version |_| 16,
                id (key_id: KeyId) = |row| row.key_id,
                in prepared_materials: OrdMap<KeyId, Arc<MaterialRecord>>;
            /// What protects the last copy of a multi-Region key.
            110 DeletionNotes(Arc<(KeyId, DeletionNotes)>), version |_| 16,
                id (key_id: KeyId) = |row| row.0,
                in deletion_notes: OrdMap<KeyId, Arc<(KeyId, DeletionNotes)>>;
            /// Who admits this group, which a restore or recovery has begun.
            121 AdmissionPath(Arc<(GroupId, AdmissionPath)>), version |_| 16,
                in admission_path: Option<Arc<(GroupId, AdmissionPath)>>;
            /// How far the backups of other Raft groups were restored, or listed as lost changes.
            122 KnownBackups(BackupPosition), version |_| 16,
                in known_backups: Option<BackupPosition>;
            /// Present from a restore until an operator lets the unadmitted Region serve.
            123 RestoreHold(()), version |()| 16, in restore_hold: Option<()>;
            /// The configured addresses of another Region's nodes, for nodes whose file lacks them.
            124 PeerAddresses(Arc<(Region, BTreeMap<u64, String>)>), version |_| 16,
                id (region: Region) = |row| row.0.clone(),
                in peer_addresses: OrdMap<Region, Arc<(Region, BTreeMap<u64, String>)>>;
            /// Which nodes may serve without hearing from their leader, and for how long.
            125 LeaseLimit($crate::records::groups::LeaseLimit), version |_| 16,
                in lease_limit: Option<$crate::records::groups::LeaseLimit>;
            /// A version of an identity that a newer copy has discarded.
            140 SetAside(Arc<SetAsideRow>), version |_| 16,
                id (id: SetAsideId) = |row| row.id,
                in set_aside: SetAsideTable;
            /// A set-aside row that has been decided, and the rank of that change.
            141 SetAsideDecision((SetAsideId, Rank)), version |_| 16,
                id (id: SetAsideId) = |row| row.0,
                in set_aside_decisions: OrdMap<SetAsideId, (SetAsideId, Rank)>;
        }
    };
}

/// Passes all tables of identities to a macro.
macro_rules! identity_tables {
    ($with:ident) => {
        $with! {
            rows #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)] IdentityRow;
            ids
                #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
                IdentityRowId;
            storage IdentityTables;

            /// The Regions of the cluster, and which of them is the home of identities.
            14 Regions(Arc<ClusterRegions>), version |_| 3,
                in regions: Option<Arc<ClusterRegions>>;

            /// A user.
            15 User(Arc<UserRecord>), version |_| 3,
                id (id: UniqueId) = |row| row.id.clone(),
                in users: OrdMap<UniqueId, Arc<UserRecord>>;

            /// A group.
            16 Group(Arc<GroupRecord>), version |_| 3,
                id (id: UniqueId) = |row| row.id.clone(),
                in groups: OrdMap<UniqueId, Arc<GroupRecord>>;

            /// A role.
            17 Role(Arc<RoleRecord>), version |_| 3,
                id (id: UniqueId) = |row| row.id.clone(),
                in roles: OrdMap<UniqueId, Arc<RoleRecord>>;

            /// A managed policy.
            18 Policy(Arc<ManagedPolicyRecord>), version |_| 3,
                id (id: UniqueId) = |row| row.id.clone(),
                in policies: OrdMap<UniqueId, Arc<ManagedPolicyRecord>>;

            /// A version of a managed policy.
            19 PolicyVersion(Arc<PolicyVersionRecord>), version |_| 3,
                id (policy: UniqueId, version: u32) = |row| (row.policy.clone(), row.version),
                in versions: OrdMap<(UniqueId, u32), Arc<PolicyVersionRecord>>;

            /// An access key.
            20 AccessKey(Arc<AccessKeyRecord>), version |_| 3,
                id (id: AccessKeyId) = |row| row.id.clone(),
                in access_keys: OrdMap<AccessKeyId, Arc<AccessKeyRecord>>;

            /// A key that seals session tokens.
            21 SessionKey(Arc<SessionKeyRecord>), version |_| 3,
                id (id: SessionKeyId) = |row| row.id,
                in session_keys: OrdMap<SessionKeyId, Arc<SessionKeyRecord>>;

            /// An instance profile.
            36 InstanceProfile(Arc<InstanceProfileRecord>), version |_| 7,
                id (id: UniqueId) = |row| row.id.clone(),
                in profiles: OrdMap<UniqueId, Arc<InstanceProfileRecord>>;

            /// The alias of an account.
            37 AccountAlias(Arc<AccountAliasRecord>), version |_| 7,
                id (account: AccountId) = |row| row.account,
                in account_aliases: OrdMap<AccountId, Arc<AccountAliasRecord>>;

            /// An OpenID Connect provider.
            38 OidcProvider(Arc<OidcProviderRecord>), version |_| 7,
                id (account: AccountId, url: String) = |row| (row.account, row.url.clone()),
                in oidc_providers: OrdMap<(AccountId, String), Arc<OidcProviderRecord>>;

            /// An account's membership in an organization.
            95 Membership(Arc<MembershipRecord>), version |_| 15,
                id (account: AccountId) = |row| row.account,
                in memberships: OrdMap<AccountId, Arc<MembershipRecord>>;

            /// A service control policy of an account.
            96 ControlPolicy(Arc<ControlPolicyRecord>), version |_| 15,
                id (account: AccountId, name: EntityName) = |row| (row.account, row.name.clone()),
                in control_policies: OrdMap<(AccountId, EntityName), Arc<ControlPolicyRecord>>;

            /// A service control policy of an organization or an organizational unit.
            142 UnitPolicy(Arc<UnitPolicyRecord>), version |_| 16,
                id (unit: Unit, name: EntityName) = |row| (row.unit.clone(), row.name.clone()),
                in unit_policies: OrdMap<(Unit, EntityName), Arc<UnitPolicyRecord>>;
        }
    };
}

pub(crate) use identity_tables;
pub(crate) use region_tables;
