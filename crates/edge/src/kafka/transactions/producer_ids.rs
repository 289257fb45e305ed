//! InitProducerId: allocates the ids and epochs of idempotent and transactional producers.
//!
//! A producer without a transactional id sends the request to any broker to which it is connected, usually its bootstrap
//! server, and no response can redirect it. A cluster that has handed over therefore obtains the id from its successor.

use axum::extract::Request;
use client::wire;
use kafka::Header;
use kafka::messages::{InitProducerId, InitProducerIdResponse};
use machine::kafka::{Code, KafkaError, Operation, OperationResult, ProducerEpoch, TransactionStep};
use machine::log::codec::Codec;
use machine::{Body, Caller, Decision, Fence};

use super::requests::{code_for, epoch_of, wire_producer};
use crate::codes::ApiError;
use crate::http::error_sets::{WRITE, problems};
use crate::kafka::connection::Connection;
use crate::kafka::redirect::successor_client;
use crate::service::Api;

problems!(Problems: WRITE);

/// The only error after which all clients simply repeat the request. After `NOT_COORDINATOR` or
/// `COORDINATOR_NOT_AVAILABLE`, the Java client looks up the coordinator of a transactional id that it does not have.
const RETRY: Code = Code::COORDINATOR_LOAD_IN_PROGRESS;
/// The first version in which clients know `PRODUCER_FENCED`.
const FENCED_SINCE: i16 = 4;

impl Connection {
    pub(in crate::kafka) async fn init_producer_id(
        &self,
        header: &Header,
        request: InitProducerId,
    ) -> InitProducerIdResponse {
        let (code, producer) = match request.transactional_id.filter(|id| !id.is_empty()) {
            // Treating this request as that of a new producer would fence the current one.
            Some(_) if request.current.id < 0 && request.current != Default::default() => {
                (Code::INVALID_REQUEST, Err(Code::INVALID_REQUEST.into()))
            }
            Some(id) => {
                let step = TransactionStep::Init {
                    timeout_ms: request.timeout_ms.try_into().unwrap_or(0),
                    current: (request.current.id >= 0).then(|| epoch_of(&request.current)),
                };
                let result = self.step_transaction(id, step).await;
                let code = code_for(&result, header.version >= FENCED_SINCE);
                (code, result.map(ProducerEpoch::from_result))
            }
            None => {
                let result = self.new_producer().await.map_err(as_retry);
                (Code::of(&result), result.map(|id| ProducerEpoch { id, epoch: 0 }))
            }
        };
        let producer = producer.map(wire_producer).unwrap_or_default();
        InitProducerIdResponse {
            throttle_ms: 0,
            code,
            producer: producer.id,
            epoch: producer.epoch,
        }
    }

    async fn new_producer(&self) -> OperationResult {
        let broker = &self.broker;
        let catalog = broker.cluster.catalog();
        // Only the successor has the roles that were granted after the switch.
        if let Some(fence) = catalog.cluster.service.successor() {
            let allocated = self.new_producer_at_successor(fence).await.map_err(|reason| {
                broker.log_rejected(self.transport.peer, &reason);
                RETRY
            });
            return allocated?.ok_or(Code::CLUSTER_AUTHORIZATION_FAILED.into());
        }
        self.require(
            &catalog.producer_id_permission(self.caller()),
            Code::CLUSTER_AUTHORIZATION_FAILED,
        )?;
        let leader = broker.cluster.status().leader.ok_or(RETRY)?;
        let body = Body::Kafka(vec![self.request(Operation::NewProducer)]);
        only_result(broker.propose(body, leader).await?)
    }

    /// Returns an id that the successor has allocated for this client's principal, or `None` if it may not produce.
    async fn new_producer_at_successor(&self, fence: &Fence) -> Result<Option<u64>, String> {
        let environment = &self.broker.environment;
        // The lookup confirms that the successor responds at its addresses, and that it accepts Kafka clients.
        self.broker.successor.get(environment, fence).await?;
        let caller = self.client.principal.caller.to_bytes().into();
        let response = async { successor_client(environment, fence)?.allocate_producer_id(caller).await };
        let failed =
            |reason: String| format!("the cluster that has taken over did not allocate a producer id: {reason}");
        let response = response.await.map_err(|error| failed(error.to_string()))?;
        Option::from_bytes(&response).map_err(|error| failed(error.to_string()))
    }
}

fn only_result(decision: Decision) -> OperationResult {
    match decision {
        Decision::Completed(mut results) if results.len() == 1 => results.remove(0),
        _ => Err(RETRY.into()),
    }
}

/// Replaces the transient errors of a proposal, which the Java client treats as fatal in this response.
fn as_retry(error: KafkaError) -> KafkaError {
    match error.code {
        Code::NOT_LEADER_OR_FOLLOWER | Code::REQUEST_TIMED_OUT | Code::KAFKA_STORAGE_ERROR => RETRY.into(),
        _ => error,
    }
}

/// Allocate a Kafka producer id
///
/// A cluster that has handed over to this cluster sends this request when one of its Kafka clients starts an idempotent
/// producer. The request and the response are in the binary format that clusters use between each other.
#[utoipa::path(
    post, path = "/v1/handover/producers", tag = "migrations", operation_id = "allocate_producer_id",
    request_body(content = Vec<u8>, description = "The producer's principal.", content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The id, if the principal may produce.", body = Vec<u8>, content_type = "application/octet-stream"),
        Problems,
    ),
)]
pub(crate) async fn allocate(api: Api, request: Request) -> Result<Vec<u8>, ApiError> {
    let request = api.buffer(request, "a principal").await?;
    let invalid =
        |reason| ApiError::malformed(format!("the principal is invalid: {reason}; the request had no effect"));
    let caller = Option::<Caller>::from_bytes(&request.body).map_err(|error| invalid(error.to_string()))?;
    if let Some(reason) = caller.as_ref().and_then(Caller::validation_error) {
        return Err(invalid(reason));
    }
    let operation = Operation::NewProducer;
    let body = Body::Kafka(vec![machine::kafka::Request { caller, operation }]);
    // A retry is always safe, because an unused id expires.
    let unavailable = |reason: String| {
        let detail = format!("cannot allocate a producer id: {reason}; try again");
        ApiError::new(wire::Code::Unavailable, detail)
    };
    let status = api.cluster.status();
    let decision = match status.leader {
        Some(leader) if leader != status.node => api.cluster.propose_to(leader, &body).await,
        Some(_) | None => api.cluster.propose(body).await,
    };
    match only_result(decision.map_err(|error| unavailable(error.to_string()))?) {
        Ok(id) => Ok(Some(id).to_bytes()),
        // Status 403 would mean that the sender may not act for the principal.
        Err(error) if error.code == Code::CLUSTER_AUTHORIZATION_FAILED => Ok(None::<u64>.to_bytes()),
        Err(_) => Err(unavailable("the entry was not applied".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_need_no_coordinator() {
        for (code, expected) in [
            (Code::NOT_LEADER_OR_FOLLOWER, Code(14)),
            (Code::REQUEST_TIMED_OUT, Code(14)),
            (Code::KAFKA_STORAGE_ERROR, Code(14)),
            (Code::CLUSTER_AUTHORIZATION_FAILED, Code::CLUSTER_AUTHORIZATION_FAILED),
        ] {
            assert_eq!(as_retry(code.into()).code, expected);
        }
    }
}
