//! Lifts a cluster's fence, so that it resumes serving, if the other cluster has not taken over in time.

use machine::{Body, HandOver, HandoverStep, Serving};

use crate::background::{Due, Duty, LeaderView};

pub(crate) struct Fences;

impl Duty for Fences {
    fn next(&mut self, view: &LeaderView<'_>) -> Option<Due> {
        let Serving::Fenced { fence } = &view.catalog().cluster.service.serving else {
            return None;
        };
        let lift = || HandOver {
            to: fence.to,
            change: fence.change,
            step: HandoverStep::Lift {
                fence: Some(fence.index),
            },
        };
        (fence.until <= view.log_time).then(|| {
            let what = format!(
                "resuming service: cluster {} did not take over in time",
                fence.to.name()
            );
            Due::new(Body::HandOver(lift()), what)
        })
    }
}
