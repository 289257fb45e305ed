//! The macro that derives the codec of every version from the description of a message.

/// Defines structs and their encoding.
///
/// ```text
/// Name { field: Type [versions] = default, ... } + tagged { tag => field: Type = default, ... }
/// ```
///
/// The fields are listed in wire order. A field without versions is present in all of them, and an absent field has its
/// default value. A tagged field is written only if it differs from its default.
macro_rules! messages {
    ($(
        $name:ident { $($field:ident: $type:ty $([$versions:pat])? $(= $default:expr)?),* $(,)? }
        $(+ tagged { $($tag:literal => $tagged:ident: $tagged_type:ty $(= $tagged_default:expr)?),* $(,)? })?
    )*) => {$(
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        pub struct $name {
            $(pub $field: $type,)*
            $($(pub $tagged: $tagged_type,)*)?
        }

        impl Default for $name {
            fn default() -> Self {
                $name {
                    $($field: messages!(@or $($default)?),)*
                    $($($tagged: messages!(@or $($tagged_default)?),)*)?
                }
            }
        }

        #[allow(unused_variables, unused_mut, reason = "most structs have no tagged field")]
        impl $crate::Wire for $name {
            fn read(reader: &mut $crate::Reader, version: $crate::Version) -> Result<Self, $crate::Error> {
                Ok($name {
                    $($field: if messages!(@in version $($versions)?) {
                        $crate::Wire::read(reader, version)?
                    } else {
                        messages!(@or $($default)?)
                    },)*
                    $($($tagged: messages!(@or $($tagged_default)?),)*)?
                })
            }

            fn write(&self, out: &mut Vec<u8>, version: $crate::Version) {
                $(if messages!(@in version $($versions)?) {
                    $crate::Wire::write(&self.$field, out, version);
                })*
            }

            fn read_tagged(&mut self, reader: &mut $crate::Reader, version: $crate::Version) -> Result<(), $crate::Error> {
                reader.tagged_fields(|tag, field| {
                    $($(if tag == $tag {
                        self.$tagged = $crate::Wire::read(field, version)?;
                    })*)?
                    Ok(())
                })
            }

            fn write_tagged(&self, out: &mut Vec<u8>, version: $crate::Version) {
                let mut fields = Vec::new();
                $($(if self.$tagged != Self::default().$tagged {
                    let mut value = Vec::new();
                    $crate::Wire::write(&self.$tagged, &mut value, version);
                    fields.push(($tag, value));
                })*)?
                $crate::wire::put_tagged_fields(&fields, out);
            }

            fn visit_codes(&self, visit: &mut dyn FnMut(machine::kafka::Code)) {
                $($crate::Wire::visit_codes(&self.$field, visit);)*
            }
        }

        #[cfg(all(test, feature = "cross-check"))]
        impl $crate::wire::sample::Sample for $name {
            fn sample(numbers: &mut $crate::wire::sample::Numbers) -> Self {
                $name {
                    $($field: $crate::wire::sample::Sample::sample(numbers),)*
                    $($($tagged: $crate::wire::sample::Sample::sample(numbers),)*)?
                }
            }
        }
    )*};
    (@or) => { Default::default() };
    (@or $default:expr) => { $default };
    (@in $version:ident) => { true };
    (@in $version:ident $versions:pat) => { matches!($version.number, $versions) };
}
pub(crate) use messages;
