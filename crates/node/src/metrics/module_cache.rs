use environment::metrics::{Counter, Gauge, Page};
use host::CacheLookup;

/// Metrics of the cache of compiled modules.
#[derive(Default)]
pub struct ModuleCacheMetrics {
    hits: Counter,
    misses: Counter,
    stale: Counter,
    damaged: Counter,
    pub write_failures: Counter,
    /// The total size of the cache's files.
    pub bytes: Gauge,
}

impl ModuleCacheMetrics {
    /// Returns the counter of lookups with this result.
    pub fn lookups(&self, result: CacheLookup) -> &Counter {
        match result {
            CacheLookup::Hit => &self.hits,
            CacheLookup::Miss => &self.misses,
            CacheLookup::Stale => &self.stale,
            CacheLookup::Damaged => &self.damaged,
        }
    }

    /// Writes these metrics to `page`.
    pub fn page(&self, page: &mut Page) {
        let mut lookups = page.counter(
            "seachange_module_cache_lookups_total",
            "Lookups in the cache of compiled modules, by result.",
        );
        for (result, count) in [
            ("hit", &self.hits),
            ("miss", &self.misses),
            ("stale", &self.stale),
            ("damaged", &self.damaged),
        ] {
            lookups.of(&[("result", result)], count.get());
        }
        page.counter(
            "seachange_module_cache_write_failures_total",
            "Compiled modules that could not be written to the cache.",
        )
        .is(self.write_failures.get());
        page.gauge("seachange_module_cache_bytes", "Size of the cache of compiled modules.")
            .is(self.bytes.get());
    }
}
