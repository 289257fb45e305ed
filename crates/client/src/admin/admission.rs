//! The names that are admitted to join, and revoked certificates. Changing either requires level 3.

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, escape};
use crate::wire::{
    AccessChanged, AccessOutcome, AdmissionInfo, AdmissionRequest, CertificateRevoked, RevocationList,
    RevocationRequest,
};

impl Admin {
    /// Returns the admitted names, and the certificates of current and removed members.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn admission(&self) -> Result<AdmissionInfo, Error> {
        self.http.get_json("/v1/admission").await
    }

    /// Starts or ends the restriction of joining to admitted names. Starting it admits the current members' names.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn restrict_joining(&self, restricted: bool) -> Result<AccessChanged, Error> {
        let request = HttpRequest::put("/v1/admission", "").json(&AdmissionRequest::new(restricted))?;
        self.http.call(request).await
    }

    /// Allows a node to join under `name`.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn admit_node(&self, name: &str) -> Result<AccessChanged, Error> {
        let request = HttpRequest::put(format!("/v1/admission/names/{}", escape(name)), "");
        self.http.call(request).await
    }

    /// Withdraws the admission of `name`. A member with that name remains a member.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn withdraw_admission(&self, name: &str) -> Result<AccessChanged, Error> {
        let request = HttpRequest::delete(format!("/v1/admission/names/{}", escape(name)));
        self.http.call(request).await
    }

    /// Lists the revoked certificates.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn revoked_certificates(&self) -> Result<RevocationList, Error> {
        self.http.get_json("/v1/tls/revocations").await
    }

    /// Revokes a certificate, and every other certificate with the same key.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn revoke_certificate(&self, request: &RevocationRequest) -> Result<CertificateRevoked, Error> {
        self.http.post_json("/v1/tls/revocations", request).await
    }

    /// Undoes the revocation of the certificate with this SHA-256 fingerprint.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn reinstate_certificate(&self, fingerprint: &str) -> Result<AccessChanged, Error> {
        let index = self.reinstate_certificate_with_outcome(fingerprint).await?.index;
        Ok(AccessChanged { index })
    }

    /// Like [`Admin::reinstate_certificate`], but also returns the result in each cluster of a migration.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn reinstate_certificate_with_outcome(&self, fingerprint: &str) -> Result<AccessOutcome, Error> {
        let request = HttpRequest::delete(format!("/v1/tls/revocations/{}", escape(fingerprint)));
        self.http.call(request).await
    }
}
