//! The functions that authenticate, authorize and audit HTTP requests, and the routes that configure access. The
//! checks of credentials and quotas that all protocols share are in [`crate::authenticator`].

pub(crate) mod access;
pub(crate) mod admission;
pub(crate) mod allowed;
pub(crate) mod audit;
pub(crate) mod authenticate;
pub(crate) mod authorize;
pub(crate) mod confinement;
pub(crate) mod origin_check;
mod propagation;
pub(crate) mod revocation;
pub(crate) mod revoked_certificates;
pub(crate) mod roles;
pub(crate) mod route_permission;
pub(crate) mod tls;
pub(crate) mod tokens;
