//! Tests of the health findings that the edge derives from the catalog.

use bytes::Bytes;
use client::wire::{HealthCode, HealthFinding, HealthReport, HealthSeverity};
use machine::{Conversion, Conversions, Shape, TimeMs};

use crate::fake::Fake;
use crate::serve;

/// Returns the findings about unreadable rows after a conversion of the ledger's accounts, whose active shape is 1.
async fn findings_after_conversion(to: Shape, failed: u64) -> Vec<HealthFinding> {
    let served = serve(Fake::leading()).await;
    let conversion = Conversion {
        to,
        reached: Bytes::new(),
        examined: 50,
        converted: 50 - failed,
        failed,
        samples: Vec::new(),
        since: TimeMs(1),
        done: Some(TimeMs(2)),
        paused: false,
        rate: 1_000,
    };
    let conversions = Conversions::from([("accounts".to_owned(), conversion)]);
    served
        .fake
        .change_with(|state| state.catalog.conversions.insert("ledger".into(), conversions));
    let mut report: HealthReport = serde_json::from_value(served.http.get("/v1/health").await.json()).unwrap();
    report.findings.retain(|it| it.code == HealthCode::RowsUnreadable);
    report.findings
}

#[tokio::test]
async fn failed_conversion_reports_unreadable_rows() {
    let findings = findings_after_conversion(Shape(1), 7).await;
    let [finding] = &findings[..] else {
        panic!("{findings:?}");
    };
    assert_eq!(finding.severity, HealthSeverity::Warning);
    for value in ["7", "accounts", "ledger"] {
        assert!(finding.cause.contains(value), "{finding:?}");
    }
    assert!(finding.remedy.contains("--resume"), "{finding:?}");
}

#[tokio::test]
async fn complete_or_outdated_conversion_is_not_reported() {
    assert_eq!(findings_after_conversion(Shape(1), 0).await, []);
    assert_eq!(findings_after_conversion(Shape(2), 7).await, []);
}
