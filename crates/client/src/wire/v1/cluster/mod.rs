//! Status, health, members, levels and settings.

mod activity;
mod health;
mod level;
mod setting;
mod status;
mod topology;
mod trace;
mod watch;

pub use activity::{Activity, ActivityCounters, LatencyBucket, MemberActivity};
pub use health::{
    ClusterOverview, HealthCode, HealthFinding, HealthReport, HealthSeverity, Latency, MemberHealth, MemberMetrics,
    NodeProblem, Readiness,
};
pub use level::{LevelAhead, LevelInfo, LevelKnown, LevelRaised, LevelResponse, RaiseRequest};
pub use setting::{SettingChanged, SettingList, SettingRecord, SettingRequest};
pub use status::{
    ClusterMembers, ConnectedClients, FailedTimers, Health, LinkedVersion, Member, MemberList, MemberRequest,
    MemberUpdated, MembersCaution, MembersDryRun, MembersRequest, MembersStep, NodeStatus, Role, TimerBacklog,
};
pub use topology::{ClusterSettings, LeaderZones, LeaderZonesChanged, Topology, ZoneTolerance};
pub use trace::{StageName, TRACE_HEADER, TRACEPARENT_HEADER, Trace, TraceList, TraceStage};
pub use watch::{WatchRecord, Watched};
