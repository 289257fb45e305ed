//! Streaming uploads. An object that exceeds one part becomes a multipart upload.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use environment::objects::{ObjectError, Operation, Upload};
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{MultipartId, ObjectStoreExt, PutPayload, PutPayloadMut};

use super::Retry;
use super::client::Client;
use super::request::{Failure, RESPONSE_TIMEOUT, send, upload_timeout};
use crate::error::interrupted;
use crate::runtime::{JoinSet, detach, task_failed};

const PART_BYTES_MIN: u64 = 8 << 20;
/// Below the limits of all three providers.
const PART_BYTES_MAX: u64 = 2 << 30;
/// The number of parts into which the size hint is divided. S3 allows 10,000.
const PARTS_PLANNED: u64 = 8000;
/// The number of parts beyond the plan after which their size doubles.
const PARTS_PER_DOUBLING: u64 = 300;
const PARTS_IN_FLIGHT: usize = 2;
/// S3 can take several minutes to assemble a large object.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Buffers one part, and sends at most [`PARTS_IN_FLIGHT`] others.
pub(super) struct BucketUpload {
    client: Client,
    path: Path,
    size_hint: u64,
    buffer: PutPayloadMut,
    /// Present from the first part until the object is complete.
    multipart: Option<MultipartId>,
    retry: Retry,
    /// The finished parts, by number.
    parts: BTreeMap<usize, PartId>,
    parts_started: u64,
    in_flight: JoinSet<Result<(usize, PartId), ObjectError>>,
    /// Whether a write failed or was cancelled, so that the object would have a gap.
    is_interrupted: bool,
}

impl BucketUpload {
    pub fn new(client: Client, path: Path, size_hint: u64, retry: Retry) -> BucketUpload {
        BucketUpload {
            retry,
            parts: BTreeMap::new(),
            client,
            path,
            size_hint,
            buffer: PutPayloadMut::new(),
            multipart: None,
            parts_started: 0,
            in_flight: JoinSet::new(),
            is_interrupted: false,
        }
    }

    async fn append(&mut self, mut bytes: bytes::Bytes) -> Result<(), ObjectError> {
        while !bytes.is_empty() {
            let free = part_bytes(self.size_hint, self.parts_started) as usize - self.buffer.content_length();
            if free == 0 {
                self.start_part().await?;
            } else {
                self.buffer.push(bytes.split_to(free.min(bytes.len())));
            }
        }
        Ok(())
    }

    async fn start_part(&mut self) -> Result<(), ObjectError> {
        self.wait_for_parts(PARTS_IN_FLIGHT - 1).await?;
        let (client, path, retry) = (self.client.clone(), self.path.clone(), self.retry);
        let id = match self.multipart.clone() {
            Some(id) => id,
            None => {
                retry
                    .of_transfer()
                    .run(|| send(RESPONSE_TIMEOUT, client.create_multipart(&path)))
                    .await?
            }
        };
        self.multipart = Some(id.clone());
        let (number, part) = (self.parts_started as usize, self.take_buffer());
        self.in_flight.spawn(async move {
            let put = || {
                send(
                    upload_timeout(part.content_length()),
                    client.put_part(&path, &id, number, part.clone()),
                )
            };
            Ok((number, retry.of_transfer().run(put).await?))
        });
        self.parts_started += 1;
        Ok(())
    }

    async fn wait_for_parts(&mut self, remaining: usize) -> Result<(), ObjectError> {
        while self.in_flight.len() > remaining
            && let Some(result) = self.in_flight.join_next().await
        {
            self.parts.extend([result.map_err(task_failed)??]);
        }
        Ok(())
    }

    fn take_buffer(&mut self) -> PutPayload {
        mem::take(&mut self.buffer).freeze()
    }
}

impl Upload for BucketUpload {
    fn write(&mut self, chunk: Vec<u8>) -> Operation<'_, ()> {
        Box::pin(async move {
            if mem::replace(&mut self.is_interrupted, true) {
                return Err(interrupted());
            }
            self.append(chunk.into()).await?;
            self.is_interrupted = false;
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> Operation<'static, ()> {
        Box::pin(async move {
            if self.is_interrupted {
                return Err(interrupted());
            }
            if self.multipart.is_none() {
                let object = self.take_buffer();
                let put = || {
                    send(
                        upload_timeout(object.content_length()),
                        self.client.put(&self.path, object.clone()),
                    )
                };
                self.retry.of_transfer().run(put).await?;
                return Ok(());
            }
            // A part starts only when more data follows it, so the buffer is not empty.
            self.start_part().await?;
            self.wait_for_parts(0).await?;
            if let Some(id) = &self.multipart {
                let parts = || self.parts.values().cloned().collect();
                let complete = || {
                    send(
                        COMPLETION_TIMEOUT,
                        self.client.complete_multipart(&self.path, id, parts()),
                    )
                };
                self.retry.of_transfer().run(complete).await?;
            }
            self.multipart = None;
            Ok(())
        })
    }
}

impl Drop for BucketUpload {
    fn drop(&mut self) {
        let Some(id) = self.multipart.take() else {
            return;
        };
        let (mut in_flight, path) = (mem::take(&mut self.in_flight), self.path.clone());
        let client = self.client.clone();
        detach(async move {
            in_flight.shutdown().await;
            if let Err(Failure { error, .. }) = send(RESPONSE_TIMEOUT, client.abort_multipart(&path, &id)).await {
                tracing::warn!(%path, %error, "cannot abort a multipart upload; its parts remain in the bucket");
            }
        });
    }
}

/// Returns the size of the part with the zero-based `index`. The parts are equal, as Cloudflare R2 requires, unless the
/// object turns out to be much larger than the hint.
fn part_bytes(size_hint: u64, index: u64) -> u64 {
    let planned = size_hint.div_ceil(PARTS_PLANNED).clamp(PART_BYTES_MIN, PART_BYTES_MAX);
    let doublings = index.saturating_sub(PARTS_PLANNED) / PARTS_PER_DOUBLING;
    (planned << doublings.min(8)).min(PART_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_objects_fit_the_part_limit() {
        let capacity = |hint| (0..10_000).map(|index| part_bytes(hint, index)).sum::<u64>();
        for hint in [0, 1 << 30, 500 << 30, 5 << 40, u64::MAX] {
            assert!(capacity(hint) >= hint.clamp(300 << 30, 5 << 40), "{hint}");
        }
    }

    #[test]
    fn accurate_hint_gives_equal_small_parts() {
        assert_eq!(part_bytes(10 << 30, 0), PART_BYTES_MIN);
        assert_eq!(part_bytes(500 << 30, 0), 64 << 20);
        assert_eq!(part_bytes(500 << 30, PARTS_PLANNED + 10), 64 << 20);
    }
}
