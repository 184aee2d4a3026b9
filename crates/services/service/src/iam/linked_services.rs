//! The services that have service-linked roles, with the names of these roles.
//!
//! Source: the pages about service-linked roles in the guides of the services.

/// A service with a service-linked role.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkedService {
    /// The principal of the service.
    pub(super) service: &'static str,
    /// The name of the role.
    pub(super) role: &'static str,
    /// Whether an account can have several such roles, with suffixes in their names.
    pub(super) takes_suffix: bool,
}

/// The service that uses multi-Region keys.
pub(super) const MULTI_REGION_KEYS: LinkedService = LinkedService {
    service: "mrk.kms.amazonaws.com",
    role: "AWSServiceRoleForKeyManagementServiceMultiRegionKeys",
    takes_suffix: false,
};

/// Returns the service with this principal.
pub(super) fn find(service: &str) -> Option<LinkedService> {
    if service == MULTI_REGION_KEYS.service {
        return Some(MULTI_REGION_KEYS);
    }
    let at = SERVICES.binary_search_by_key(&service, |(service, _)| service).ok()?;
    let (service, role) = SERVICES[at];
    let takes_suffix = WITH_SUFFIX.contains(&service);
    Some(LinkedService { service, role, takes_suffix })
}

/// Services whose roles can have a suffix.
const WITH_SUFFIX: [&str; 3] =
    ["autoscaling.amazonaws.com", "connect.amazonaws.com", "lexv2.amazonaws.com"];

/// Services and their roles, sorted by service.
const SERVICES: &[(&str, &str)] = &[
    ("access-analyzer.amazonaws.com", "AWSServiceRoleForAccessAnalyzer"),
    ("accountdiscovery.ssm.amazonaws.com", "AWSServiceRoleForAmazonSSM_AccountDiscovery"),
    ("acm.amazonaws.com", "AWSServiceRoleForCertificateManager"),
    ("appmesh.amazonaws.com", "AWSServiceRoleForAppMesh"),
    ("autoscaling-plans.amazonaws.com", "AWSServiceRoleForAutoScalingPlans_EC2AutoScaling"),
    ("autoscaling.amazonaws.com", "AWSServiceRoleForAutoScaling"),
    ("backup.amazonaws.com", "AWSServiceRoleForBackup"),
    ("batch.amazonaws.com", "AWSServiceRoleForBatch"),
    (
        "cassandra.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_CassandraTable",
    ),
    ("cks.kms.amazonaws.com", "AWSServiceRoleForKeyManagementServiceCustomKeyStores"),
    ("cloudtrail.amazonaws.com", "AWSServiceRoleForCloudTrail"),
    ("codestar-notifications.amazonaws.com", "AWSServiceRoleForCodeStarNotifications"),
    ("config.amazonaws.com", "AWSServiceRoleForConfig"),
    ("connect.amazonaws.com", "AWSServiceRoleForAmazonConnect"),
    ("dax.amazonaws.com", "AWSServiceRoleForDAX"),
    ("dms-fleet-advisor.amazonaws.com", "AWSServiceRoleForDMSFleetAdvisor"),
    ("dms.amazonaws.com", "AWSServiceRoleForDMSServerless"),
    ("docdb-elastic.amazonaws.com", "AWSServiceRoleForDocDB-Elastic"),
    (
        "dynamodb.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_DynamoDBTable",
    ),
    ("ec2-instance-connect.amazonaws.com", "AWSServiceRoleForEc2InstanceConnect"),
    (
        "ec2.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_EC2SpotFleetRequest",
    ),
    ("ec2fleet.amazonaws.com", "AWSServiceRoleForEC2Fleet"),
    ("ecr.amazonaws.com", "AWSServiceRoleForECRTemplate"),
    ("ecs.amazonaws.com", "AWSServiceRoleForECS"),
    (
        "ecs.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_ECSService",
    ),
    ("eks-connector.amazonaws.com", "AWSServiceRoleForAmazonEKSConnector"),
    ("eks-fargate.amazonaws.com", "AWSServiceRoleForAmazonEKSForFargate"),
    ("eks-nodegroup.amazonaws.com", "AWSServiceRoleForAmazonEKSNodegroup"),
    ("eks.amazonaws.com", "AWSServiceRoleForAmazonEKS"),
    ("elasticache.amazonaws.com", "AWSServiceRoleForElastiCache"),
    ("elasticbeanstalk.amazonaws.com", "AWSServiceRoleForElasticBeanstalk"),
    ("elasticfilesystem.amazonaws.com", "AWSServiceRoleForAmazonElasticFileSystem"),
    ("elasticloadbalancing.amazonaws.com", "AWSServiceRoleForElasticLoadBalancing"),
    ("elasticmapreduce.amazonaws.com", "AWSServiceRoleForEMRCleanup"),
    ("email.cognito-idp.amazonaws.com", "AWSServiceRoleForAmazonCognitoIdpEmailService"),
    ("emr-containers.amazonaws.com", "AWSServiceRoleForAmazonEMRContainers"),
    ("emrwal.amazonaws.com", "AWSServiceRoleForEMRWAL"),
    ("es.amazonaws.com", "AWSServiceRoleForAmazonElasticsearchService"),
    ("fis.amazonaws.com", "AWSServiceRoleForFIS"),
    ("globalaccelerator.amazonaws.com", "AWSServiceRoleForGlobalAccelerator"),
    ("grafana.amazonaws.com", "AWSServiceRoleForAmazonGrafana"),
    ("guardduty.amazonaws.com", "AWSServiceRoleForAmazonGuardDuty"),
    ("imagebuilder.amazonaws.com", "AWSServiceRoleForImageBuilder"),
    ("inspector2.amazonaws.com", "AWSServiceRoleForAmazonInspector2"),
    ("iotmanagedintegrations.amazonaws.com", "AWSServiceRoleForIoTManagedIntegrations"),
    ("kafka.amazonaws.com", "AWSServiceRoleForKafka"),
    ("kafkaconnect.amazonaws.com", "AWSServiceRoleForKafkaConnect"),
    ("lakeformation.amazonaws.com", "AWSServiceRoleForLakeFormationDataAccess"),
    (
        "lambda.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_LambdaConcurrency",
    ),
    ("lex.amazonaws.com", "AWSServiceRoleForLexBots"),
    ("lexv2.amazonaws.com", "AWSServiceRoleForLexV2Bots"),
    ("lightsail.amazonaws.com", "AWSServiceRoleForLightsail"),
    ("m2.amazonaws.com", "AWSServiceRoleForAWSM2"),
    ("macie.amazonaws.com", "AWSServiceRoleForAmazonMacie"),
    ("memorydb.amazonaws.com", "AWSServiceRoleForMemoryDB"),
    ("mq.amazonaws.com", "AWSServiceRoleForAmazonMQ"),
    ("notifications.amazonaws.com", "AWSServiceRoleForAwsUserNotifications"),
    ("observability.aoss.amazonaws.com", "AWSServiceRoleForAmazonOpenSearchServerless"),
    ("opensearchservice.amazonaws.com", "AWSServiceRoleForAmazonOpenSearchService"),
    ("ops.apigateway.amazonaws.com", "AWSServiceRoleForAPIGateway"),
    ("ops.emr-serverless.amazonaws.com", "AWSServiceRoleForAmazonEMRServerless"),
    ("opsdatasync.ssm.amazonaws.com", "AWSServiceRoleForSystemsManagerOpsDataSync"),
    ("opsinsights.ssm.amazonaws.com", "AWSServiceRoleForAmazonSSM_OpsInsights"),
    ("organizations.amazonaws.com", "AWSServiceRoleForOrganizations"),
    ("pullthroughcache.ecr.amazonaws.com", "AWSServiceRoleForECRPullThroughCache"),
    ("ram.amazonaws.com", "AWSServiceRoleForResourceAccessManager"),
    ("rds.amazonaws.com", "AWSServiceRoleForRDS"),
    (
        "rds.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_RDSCluster",
    ),
    ("redshift.amazonaws.com", "AWSServiceRoleForRedshift"),
    ("replication.cassandra.amazonaws.com", "AWSServiceRoleForKeyspacesReplication"),
    ("replication.ecr.amazonaws.com", "AWSServiceRoleForECRReplication"),
    ("replicator.lambda.amazonaws.com", "AWSServiceRoleForLambdaReplicator"),
    ("repository.sync.codeconnections.amazonaws.com", "AWSServiceRoleForGitSync"),
    ("resource-explorer-2.amazonaws.com", "AWSServiceRoleForResourceExplorer"),
    ("rolesanywhere.amazonaws.com", "AWSServiceRoleForRolesAnywhere"),
    ("s3-outposts.amazonaws.com", "AWSServiceRoleForS3OnOutposts"),
    (
        "sagemaker.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_SageMakerEndpoint",
    ),
    ("securityhub.amazonaws.com", "AWSServiceRoleForSecurityHub"),
    ("ses.amazonaws.com", "AWSServiceRoleForAmazonSES"),
    ("shield.amazonaws.com", "AWSServiceRoleForAWSShield"),
    ("spot.amazonaws.com", "AWSServiceRoleForEC2Spot"),
    ("spotfleet.amazonaws.com", "AWSServiceRoleForEC2SpotFleet"),
    ("ssm-incidents.amazonaws.com", "AWSServiceRoleForIncidentManager"),
    ("ssm-quicksetup.amazonaws.com", "AWSServiceRoleForSSMQuickSetup"),
    ("ssm.amazonaws.com", "AWSServiceRoleForAmazonSSM"),
    ("sso.amazonaws.com", "AWSServiceRoleForSSO"),
    ("support.amazonaws.com", "AWSServiceRoleForSupport"),
    ("transitgateway.amazonaws.com", "AWSServiceRoleForVPCTransitGateway"),
    ("trustedadvisor.amazonaws.com", "AWSServiceRoleForTrustedAdvisor"),
    ("vpcorigin.cloudfront.amazonaws.com", "AWSServiceRoleForCloudFrontVPCOrigin"),
    ("waf.amazonaws.com", "AWSServiceRoleForWAFLogging"),
    ("wafv2.amazonaws.com", "AWSServiceRoleForWAFV2Logging"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_found_in_the_sorted_table() {
        assert!(SERVICES.is_sorted_by(|one, other| one.0 < other.0));
        for (service, role) in SERVICES {
            assert_eq!(find(service).map(|found| found.role), Some(*role));
            assert!(role.len() <= 64 && role.starts_with("AWSServiceRoleFor"), "{role}");
        }
        assert!(WITH_SUFFIX.iter().all(|service| find(service).is_some_and(|it| it.takes_suffix)));
        assert!(find("example.com").is_none());
    }
}
