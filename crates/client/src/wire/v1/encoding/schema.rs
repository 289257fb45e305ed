//! OpenAPI schemas for types that are serialized as another type.

/// Implements `ToSchema` for a type that is serialized as `$json`.
macro_rules! shown_as {
    ($type:ty as $name:literal in $json:ty) => {
        impl utoipa::PartialSchema for $type {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                <$json as utoipa::PartialSchema>::schema()
            }
        }

        impl utoipa::ToSchema for $type {
            fn name() -> std::borrow::Cow<'static, str> {
                $name.into()
            }

            fn schemas(schemas: &mut Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::schema::Schema>)>) {
                <$json as utoipa::ToSchema>::schemas(schemas);
            }
        }
    };
}

pub(in crate::wire) use shown_as;

use crate::wire::Code;

impl utoipa::PartialSchema for Code {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        utoipa::openapi::ObjectBuilder::new()
            .schema_type(utoipa::openapi::Type::String)
            .description(Some(
                "The stable, machine-readable name of an error. GET /v1/errors describes each code.",
            ))
            .enum_values(Some(Code::ALL.iter().map(|code| code.name())))
            .into()
    }
}

impl utoipa::ToSchema for Code {}
