//! Tests of cluster-wide settings.

use super::*;

#[test]
fn settings_persist_and_are_range_checked() {
    let mut run = Run::at(Level(2));
    for setting in Setting::ALL {
        assert_eq!(Setting::named(setting.name()), Some(setting));
        let (min, max) = (*setting.range().start(), *setting.range().end());
        let mut set = |value: Option<u64>| {
            let decision = run.control(Body::ChangeSetting(ChangeSetting { setting, value }));
            let catalog = run.machine.catalog();
            assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
            (matches!(decision, Decision::Done { .. }), catalog.setting(setting))
        };
        assert_eq!(set(Some(min)), (true, Some(min)));
        assert_eq!(set(Some(max)), (true, Some(max)));
        assert_eq!(set(Some(max + 1)), (false, Some(max)));
        assert_eq!(set(None), (true, None));
    }
}
