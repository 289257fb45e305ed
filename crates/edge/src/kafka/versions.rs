//! ApiVersions: the negotiation of versions and features.

use kafka::messages::{ApiRange, ApiVersions, ApiVersionsResponse, FinalizedFeature, SupportedFeature};
use kafka::{APIS, Call, Header};
use machine::Feature;
use machine::kafka::Code;

use super::connection::Connection;
use super::leader_epoch::EpochPolicy;

/// With version 2 of this feature (KIP-890), a producer adds partitions implicitly, and receives a new epoch after each
/// transaction.
const TRANSACTION_FEATURE: &str = "transaction.version";
const TRANSACTION_VERSION: i16 = 2;
/// Version 1 of this feature is the consumer protocol (KIP-848).
const GROUP_FEATURE: &str = "group.version";

impl Connection {
    /// Builds the response frame. For an unsupported request version, it uses version 0 so that the client can retry
    /// (KIP-511).
    pub(super) fn api_versions(&mut self, mut header: Header, request: &ApiVersions) -> Vec<u8> {
        self.epoch_policy = EpochPolicy::of(header.version, request);
        let apis = APIS.iter().map(|api| ApiRange {
            key: api.key,
            min: api.min,
            max: api.max,
        });
        let mut response = ApiVersionsResponse {
            apis: apis.collect(),
            ..Default::default()
        };
        let catalog = self.broker.cluster.catalog();
        let features = [
            (Feature::Transactions, TRANSACTION_FEATURE, TRANSACTION_VERSION),
            (Feature::ConsumerProtocol, GROUP_FEATURE, 1),
        ];
        for (_, name, max) in features.into_iter().filter(|(feature, ..)| catalog.has(*feature)) {
            let name = name.to_owned();
            response.supported_features.push(SupportedFeature {
                name: name.clone(),
                min: 1,
                max,
            });
            response
                .finalized_features
                .push(FinalizedFeature { name, max, min: max });
            response.features_epoch = response.finalized_features.len() as i64;
        }
        if !(0..=ApiVersions::API.max).contains(&header.version) {
            (header.version, response.code) = (0, Code::UNSUPPORTED_VERSION);
        }
        header.response_frame(&response)
    }
}
