//! Authentication, authorization, auditing and quotas, and the routes that configure them.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod authenticate;
pub(crate) mod authenticator;
pub(crate) mod authorize;
pub(crate) mod revocation;
pub(crate) mod roles;
pub(crate) mod route_permission;
pub(crate) mod tls;
pub(crate) mod tokens;
