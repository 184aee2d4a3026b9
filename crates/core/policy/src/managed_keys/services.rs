//! The AWS managed keys of all services: names, data and key policies.

use super::{ManagedKey, Member, Statement};

const ANYONE: Member = ("AWS", &["*"]);
const ACCOUNT: Member = ("AWS", &["arn:{partition}:iam::{account}:root"]);
const OF_ACCOUNT: Member = ("kms:CallerAccount", &["{account}"]);

const USE: &[&str] =
    &["kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:GenerateDataKey*", "kms:DescribeKey"];
const USE_AND_GRANT: &[&str] = &[
    "kms:Encrypt",
    "kms:Decrypt",
    "kms:ReEncrypt*",
    "kms:GenerateDataKey*",
    "kms:CreateGrant",
    "kms:DescribeKey",
];
const USE_AND_LIST_GRANTS: &[&str] = &[
    "kms:Encrypt",
    "kms:Decrypt",
    "kms:ReEncrypt*",
    "kms:GenerateDataKey*",
    "kms:CreateGrant",
    "kms:ListGrants",
    "kms:DescribeKey",
];
const READ: &[&str] = &["kms:Describe*", "kms:Get*", "kms:List*"];

/// Direct access of the account to a key without grants.
const METADATA: Statement = Statement {
    sid: "Allow direct access to key metadata to the account",
    effect: "Allow",
    principal: ACCOUNT,
    actions: READ,
    conditions: &[],
};
/// Direct access of the account to a key with grants.
const METADATA_AND_GRANTS: Statement = Statement {
    actions: &["kms:Describe*", "kms:Get*", "kms:List*", "kms:RevokeGrant"],
    ..METADATA
};

/// Makes the condition key with the name of a service in the Region.
macro_rules! via {
    ($service:literal) => {
        ("kms:ViaService", &[concat!($service, ".{region}.amazonaws.com")])
    };
}

/// Makes the statement that allows `$actions` through the service `$service`, by its name in
/// `kms:ViaService`.
macro_rules! through {
    ($name:literal, $service:literal, $actions:expr) => {
        Statement {
            sid: concat!(
                "Allow access through ",
                $name,
                " for all principals in the account that are authorized to use ",
                $name
            ),
            effect: "Allow",
            principal: ANYONE,
            actions: $actions,
            conditions: &[("StringEquals", &[OF_ACCOUNT, via!($service)])],
        }
    };
}

/// Makes the statement that allows a service to read the properties of the key.
macro_rules! read_by {
    ($service:literal, $sid:literal) => {
        Statement { sid: $sid, principal: ("Service", &[$service]), ..METADATA }
    };
}

/// The keys whose aliases every account has from the beginning.
pub(super) const PREDEFINED: [&str; 11] = [
    "dynamodb",
    "ebs",
    "elasticfilesystem",
    "es",
    "glue",
    "kinesisvideo",
    "rds",
    "redshift",
    "s3",
    "ssm",
    "xray",
];

const ACM: &[Statement] = &[
    Statement {
        sid: "Allow creation of decryption grants",
        effect: "Allow",
        principal: ANYONE,
        actions: &["kms:CreateGrant"],
        conditions: &[
            ("StringEquals", &[via!("acm"), OF_ACCOUNT]),
            ("ForAllValues:StringEquals", &[("kms:GrantOperations", &["Decrypt"])]),
            ("Bool", &[("kms:GrantIsForAWSResource", &["true"])]),
        ],
    },
    Statement {
        sid: "Allow creation of encryption grant",
        effect: "Allow",
        principal: ANYONE,
        actions: &["kms:CreateGrant"],
        conditions: &[
            ("StringEquals", &[via!("acm"), OF_ACCOUNT]),
            (
                "ForAllValues:StringEquals",
                &[("kms:GrantOperations", &["Encrypt", "ReEncryptFrom", "ReEncryptTo"])],
            ),
            ("Bool", &[("kms:GrantIsForAWSResource", &["true"])]),
        ],
    },
    Statement {
        sid: "Allowed operations for the key owner",
        effect: "Allow",
        principal: ANYONE,
        actions: &["kms:DescribeKey", "kms:ListGrants", "kms:RevokeGrant", "kms:GetKeyPolicy"],
        conditions: &[("StringEquals", &[OF_ACCOUNT])],
    },
    Statement {
        sid: "Deny re-encryption to any other key",
        effect: "Deny",
        principal: ANYONE,
        actions: &["kms:ReEncrypt*"],
        conditions: &[("Bool", &[("kms:ReEncryptOnSameKey", &["false"])])],
    },
    Statement {
        sid: "Allow decrypt",
        effect: "Allow",
        principal: ANYONE,
        actions: &["kms:Decrypt"],
        conditions: &[("StringEquals", &[via!("acm"), OF_ACCOUNT])],
    },
];

const LAMBDA_SERVICE: Member =
    ("Service", &["lambda.{region}.amazonaws.com", "lambda.amazonaws.com"]);
/// Encryption context of the functions of the account.
const FUNCTIONS: Member = (
    "kms:EncryptionContext:aws:lambda:FunctionArn",
    &["arn:*:lambda:{region}:{account}:function:*"],
);
const LAMBDA: &[Statement] = &[
    through!("AWS Lambda", "lambda", USE_AND_GRANT),
    Statement {
        sid: "Allow all principals in the account to decrypt ciphertexts for Lambda functions in \
              the account",
        effect: "Allow",
        principal: ANYONE,
        actions: &["kms:Decrypt"],
        conditions: &[("StringEquals", &[OF_ACCOUNT]), ("ArnLike", &[FUNCTIONS])],
    },
    Statement {
        sid: "Allow Lambda service access",
        effect: "Allow",
        principal: LAMBDA_SERVICE,
        actions: &["kms:GenerateDataKey"],
        conditions: &[("ArnLike", &[FUNCTIONS])],
    },
    Statement {
        sid: "Allow Lambda to directly describe the key and list its grants",
        principal: LAMBDA_SERVICE,
        ..METADATA
    },
    METADATA_AND_GRANTS,
];

const SECRETS_MANAGER: &[Statement] = &[
    through!(
        "AWS Secrets Manager",
        "secretsmanager",
        &["kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:CreateGrant", "kms:DescribeKey"]
    ),
    Statement {
        conditions: &[
            ("StringEquals", &[OF_ACCOUNT]),
            ("StringLike", &[("kms:ViaService", &["secretsmanager.*.amazonaws.com"])]),
        ],
        ..through!("AWS Secrets Manager", "secretsmanager", &["kms:GenerateDataKey*"])
    },
    METADATA_AND_GRANTS,
];

/// AWS KMS names only the first one. Services of the configuration have names without a Region.
const SES_SERVICE: Member = ("Service", &["ses.{region}.amazonaws.com", "ses.amazonaws.com"]);
const SES: &[Statement] = &[
    Statement {
        sid: "Allow SES to encrypt messages belonging to this account",
        effect: "Allow",
        principal: SES_SERVICE,
        actions: &["kms:Encrypt", "kms:GenerateDataKey*"],
        conditions: &[
            ("StringEquals", &[("kms:EncryptionContext:aws:ses:source-account", &["{account}"])]),
            (
                "Null",
                &[
                    ("kms:EncryptionContext:aws:ses:rule-name", &["false"]),
                    ("kms:EncryptionContext:aws:ses:message-id", &["false"]),
                ],
            ),
        ],
    },
    Statement {
        sid: "Allow SES to describe this key",
        effect: "Allow",
        principal: SES_SERVICE,
        actions: &["kms:DescribeKey"],
        conditions: &[],
    },
    Statement {
        sid: "Allow direct access to key metadata & decryption to the account",
        actions: &["kms:Describe*", "kms:Get*", "kms:List*", "kms:Decrypt", "kms:ReEncryptFrom"],
        ..METADATA
    },
];

const SNS: &[Statement] = &[
    through!(
        "SNS",
        "sns",
        &[
            "kms:Decrypt",
            "kms:GenerateDataKey*",
            "kms:CreateGrant",
            "kms:ListGrants",
            "kms:DescribeKey",
        ]
    ),
    METADATA_AND_GRANTS,
    Statement {
        sid: "Allow SNS to decrypt archived messages",
        effect: "Allow",
        principal: ("Service", &["sns.amazonaws.com"]),
        actions: &["kms:Decrypt"],
        conditions: &[
            ("StringEquals", &[("aws:SourceAccount", &["{account}"])]),
            ("ArnLike", &[("aws:SourceArn", &["arn:*:sns:{region}:{account}:*"])]),
        ],
    },
];

macro_rules! key {
    ($name:literal, $data:literal, $policy_id:literal, $statements:expr $(,)?) => {
        ManagedKey { name: $name, data: $data, policy_id: $policy_id, statements: $statements }
    };
}

/// All keys, in the order of their names.
pub(super) static KEYS: [ManagedKey; 29] = [
    key!("acm", "ACM private keys", "auto-acm-4", ACM),
    key!(
        "backup",
        "Backup data",
        "auto-backup-1",
        &[
            Statement {
                sid: "Allow access through Backup for all principals in the account that are \
                      authorized to use Backup Storage",
                ..through!(
                    "Backup",
                    "backup",
                    &["kms:CreateGrant", "kms:Decrypt", "kms:GenerateDataKey*"]
                )
            },
            METADATA_AND_GRANTS,
        ],
    ),
    key!(
        "codeartifact",
        "CodeArtifact data",
        "auto-codeartifact-1",
        &[
            through!("Amazon CodeArtifact", "codeartifact", USE_AND_GRANT),
            METADATA_AND_GRANTS,
            read_by!(
                "codeartifact.amazonaws.com",
                "Allow CodeArtifact Service with service principal name codeartifact.amazonaws.com \
                 to describe the key directly"
            ),
        ],
    ),
    key!(
        "codecommit",
        "CodeCommit repositories",
        "auto-codecommit-2",
        &[through!("CodeCommit", "codecommit", USE), METADATA],
    ),
    key!(
        "dms",
        "DMS replication instance volumes",
        "auto-dms-1",
        &[through!("DMS", "dms", USE_AND_LIST_GRANTS), METADATA_AND_GRANTS],
    ),
    key!(
        "dynamodb",
        "DynamoDB data",
        "auto-dynamodb-3",
        &[
            Statement {
                conditions: &[
                    ("StringEquals", &[OF_ACCOUNT]),
                    ("StringLike", &[("kms:ViaService", &["dynamodb.*.amazonaws.com"])]),
                ],
                ..through!("Amazon DynamoDB", "dynamodb", USE_AND_GRANT)
            },
            METADATA_AND_GRANTS,
            read_by!("dynamodb.amazonaws.com", "Allow DynamoDB to directly describe the key"),
        ],
    ),
    key!(
        "ebs",
        "EBS volumes",
        "auto-ebs-2",
        &[through!("EBS", "ec2", USE_AND_GRANT), METADATA_AND_GRANTS],
    ),
    key!(
        "ecr",
        "ECR data",
        "auto-ecr-1",
        &[
            through!(
                "Amazon ECR",
                "ecr",
                &[
                    "kms:Encrypt",
                    "kms:Decrypt",
                    "kms:ReEncrypt*",
                    "kms:GenerateDataKey*",
                    "kms:CreateGrant",
                    "kms:DescribeKey",
                    "kms:RetireGrant",
                ]
            ),
            METADATA_AND_GRANTS,
        ],
    ),
    key!(
        "elasticache",
        "Elasticache data",
        "auto-elasticache-1",
        &[
            through!("ElastiCache Service", "elasticache", USE_AND_LIST_GRANTS),
            METADATA_AND_GRANTS,
            read_by!(
                "elasticache.amazonaws.com",
                "Allow ElastiCache service principals to describe the key directly"
            ),
        ],
    ),
    key!(
        "elasticfilesystem",
        "EFS filesystems",
        "auto-elasticfilesystem-1",
        &[
            Statement {
                sid: "Allow access to EFS for all principals in the account that are authorized \
                      to use EFS",
                ..through!("EFS", "elasticfilesystem", USE_AND_GRANT)
            },
            METADATA_AND_GRANTS,
        ],
    ),
    key!(
        "es",
        "Amazon OpenSearch Service (successor to Amazon Elasticsearch Service) data",
        "auto-es-2",
        &[
            through!("OpenSearch Service", "es", USE_AND_GRANT),
            METADATA_AND_GRANTS,
            read_by!(
                "es.amazonaws.com",
                "Allow OpenSearch service principals to describe the key directly"
            ),
        ],
    ),
    key!(
        "fsx",
        "FSx data",
        "auto-fsx-1",
        &[through!("FSx", "fsx", USE_AND_GRANT), METADATA_AND_GRANTS],
    ),
    key!(
        "glue",
        "Glue data",
        "auto-glue-1",
        &[through!("Glue", "glue", USE_AND_GRANT), METADATA_AND_GRANTS],
    ),
    key!(
        "kafka",
        "Kafka data",
        "auto-kafka-1",
        &[through!("Kafka", "kafka", USE_AND_LIST_GRANTS), METADATA_AND_GRANTS],
    ),
    key!(
        "kinesis",
        "Kinesis data",
        "auto-kinesis-1",
        &[through!("Amazon Kinesis", "kinesis", USE), METADATA],
    ),
    key!(
        "kinesisvideo",
        "Kinesis Video Streams data",
        "auto-kinesisvideo-1",
        &[through!("Kinesis Video Streams", "kinesisvideo", USE_AND_GRANT), METADATA_AND_GRANTS],
    ),
    key!("lambda", "Lambda functions", "auto-awslambda-3", LAMBDA),
    key!(
        "rds",
        "RDS database volumes",
        "auto-rds-2",
        &[through!("RDS", "rds", USE_AND_LIST_GRANTS), METADATA_AND_GRANTS],
    ),
    key!(
        "redshift",
        "Redshift clusters",
        "auto-redshift-3",
        &[
            through!("RedShift", "redshift", USE_AND_GRANT),
            through!("RedShift-Serverless", "redshift-serverless", USE_AND_GRANT),
            METADATA_AND_GRANTS,
        ],
    ),
    key!("s3", "S3 objects", "auto-s3-2", &[through!("S3", "s3", USE), METADATA]),
    key!("secretsmanager", "Secrets Manager data", "auto-secretsmanager-2", SECRETS_MANAGER),
    key!("ses", "SES emails", "auto-ses-2", SES),
    key!("sns", "SNS data", "auto-sns-2", SNS),
    key!(
        "sqs",
        "SQS messages",
        "auto-sqs-1",
        &[
            Statement {
                sid: "Allow access through Simple Queue Service (SQS) for all principals in the \
                      account that are authorized to use SQS",
                ..through!("SQS", "sqs", USE_AND_GRANT)
            },
            METADATA_AND_GRANTS,
        ],
    ),
    key!("ssm", "SSM parameters", "auto-ssm-1", &[through!("SSM", "ssm", USE), METADATA]),
    key!(
        "timestream",
        "Timestream data",
        "auto-timestream-1",
        &[
            through!("Amazon Timestream", "timestream", USE_AND_GRANT),
            METADATA_AND_GRANTS,
            read_by!(
                "timestream.amazonaws.com",
                "Allow the Timestream Service to describe the key directly"
            ),
        ],
    ),
    key!(
        "workmail",
        "WorkMail data",
        "auto-workmail-1",
        &[
            through!(
                "WorkMail",
                "workmail",
                &[
                    "kms:Decrypt",
                    "kms:CreateGrant",
                    "kms:ReEncrypt*",
                    "kms:DescribeKey",
                    "kms:Encrypt",
                ]
            ),
            METADATA_AND_GRANTS,
        ],
    ),
    key!(
        "workspaces",
        "WorkSpaces volumes",
        "auto-workspaces-1",
        &[through!("WorkSpaces", "workspaces", USE_AND_GRANT), METADATA_AND_GRANTS],
    ),
    key!(
        "xray",
        "X-Ray data",
        "auto-xray-1",
        &[
            through!("X-Ray", "xray", USE_AND_GRANT),
            METADATA_AND_GRANTS,
            read_by!(
                "xray.amazonaws.com",
                "Allow X-Ray Service with service principal name xray.amazonaws.com to describe \
                 the key directly"
            ),
        ],
    ),
];
