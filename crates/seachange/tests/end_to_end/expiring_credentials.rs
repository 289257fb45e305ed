//! Warnings and metrics for certificates and tokens that are about to expire.

use client::health::Scrape;
use client::wire::HealthCode;
use client::{Admin, Options};
use credentials::{Authority, Made};

use crate::signed::{AuthenticatedCli, Certificates};

const DAY_SECONDS: u64 = 24 * 3600;

/// Replaces the CA and the nodes' certificate with ones that are valid for five days, and were issued `age_hours` ago.
fn reissue(certificates: &Certificates, age_hours: u64) {
    let issued_ms = environment::real::environment().clock.wall_ms() - age_hours * 3_600_000;
    let write = |name: &str, made: Made| {
        certificates.file(&format!("{name}.crt"), &made.certificate);
        certificates.file(&format!("{name}.key"), &made.key);
    };
    write("ca", Authority::make("short", 5, issued_ms).unwrap());
    let authority = Authority::open(&certificates.path("ca.crt"), &certificates.path("ca.key"), issued_ms).unwrap();
    write("node", authority.node("a", &["127.0.0.1".to_owned()], 5).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn warnings_depend_on_lifetime_and_allow_roll() {
    let expiring = [HealthCode::CertificateExpiring, HealthCode::CaExpiring];
    for (age_hours, expected) in [(72, &[][..]), (108, &expiring[..])] {
        let certificates = Certificates::new();
        reissue(&certificates, age_hours);
        let cluster = certificates.cluster(1, &[]).await;
        let admin = Admin::new(certificates.environment(None), Options::new(cluster.addresses())).unwrap();
        let findings = admin.health().await.unwrap().findings;
        assert_eq!(findings.iter().map(|it| it.code).collect::<Vec<_>>(), expected);
        let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
        assert_eq!(line.run(&["status", "--check"]).code, i32::from(!expected.is_empty()));
        line.ok(&["roll", "--dry-run", "--allow-outage"]);
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_show_expiry_and_lifetime() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    let line = certificates.administrator(&cluster, 0, "admin");
    line.ok(&["token", "create", "bob", "--role", "client", "--expires", "2d"]);
    let admin = Admin::new(certificates.environment(None), Options::new(cluster.addresses())).unwrap();
    let scrape = Scrape::read(&admin.metrics().await.unwrap());
    let now = (environment::real::environment().clock.wall_ms() / 1000) as f64;
    for (kind, days) in [("certificate", 365.0), ("ca", 3650.0), ("token", 2.0)] {
        let value = |what| {
            scrape
                .value(&format!("seachange_{kind}_{what}_seconds"), &[])
                .expect(kind)
        };
        let in_days = |seconds: f64| (seconds / DAY_SECONDS as f64).round();
        assert_eq!(
            (in_days(value("expires") - now), in_days(value("lifetime"))),
            (days, days),
            "{kind}"
        );
    }
    cluster.stop().await;
}
