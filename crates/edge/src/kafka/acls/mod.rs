//! DescribeAcls, CreateAcls and DeleteAcls. The grants of roles are listed as ACLs too.

mod grants;

use kafka::limits::ELEMENTS_MAX;
use kafka::messages::{
    Acl, CreateAcls, CreateAclsResponse, DeleteAcls, DeleteAclsResponse, DescribeAcls, DescribeAclsResponse,
};
use machine::AclOperation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs};
use machine::AclResource::{Cluster, Group, Topic};
use machine::kafka::{COMMANDS, Code, KafkaError, group_deletion_permission, group_permission};
use machine::{Access, AclOperation, AclResource, Action, Body, ChangeAccess, Feature, Right};

use self::grants::{RIGHTS, acls_of, grants_of};
use super::connection::Connection;
use super::distinct;

struct ListedAcl {
    acl: Acl,
    /// The change that deletes the ACL, or the reason why only `seachange role` can.
    removal: Result<ChangeAccess, String>,
}

impl ListedAcl {
    fn matches(&self, filter: &Acl) -> bool {
        if filter.entry.operation != All as i8 || matches!(self.removal, Ok(ChangeAccess::RemoveAcl { .. })) {
            return filter.selects(&self.acl);
        }
        // The grant may have been created as a part of an ACL with the operation ALL.
        let mut whole = self.acl.clone();
        whole.entry.operation = All as i8;
        filter.selects(&whole)
    }
}

impl Connection {
    /// Returns the operations that the client may perform on a resource, with one bit for each.
    pub(super) fn authorized_operations(&self, resource: AclResource, name: &str) -> i32 {
        let name = if resource == Cluster {
            machine::Acl::CLUSTER
        } else {
            name
        };
        let mapped = RIGHTS
            .iter()
            .filter(|it| it.0 == resource)
            .map(|(_, operation, right)| {
                let action = match (resource, *right, name.strip_suffix(COMMANDS)) {
                    (Topic, Right::Produce, Some(application)) => Action::with(Right::Send, application),
                    (Topic, Right::Follow, _) => Action::to_follow(name),
                    (Topic, ..) if matches!(operation, Delete | Alter | AlterConfigs) => {
                        Action::with(*right, name).or_acl(Topic, name, std::slice::from_ref(operation))
                    }
                    (Topic, ..) => Action::with(*right, name),
                    (Group, ..) => group_permission(name),
                    _ => Action::to(*right),
                };
                (*operation, action)
            });
        let last = match resource {
            Group => (Delete, group_deletion_permission(name)),
            _ => (
                DescribeConfigs,
                Action::to(Right::See).or_acl(resource, name, &[DescribeConfigs]),
            ),
        };
        mapped
            .chain([(Describe, Action::to_describe(resource, name)), last])
            .filter(|(_, action)| self.broker.authenticator.is_still_allowed(&self.client, action))
            .fold(0, |bits, (operation, _)| bits | 1 << operation as i8)
    }

    async fn listed_acls(&self, operation: &'static [AclOperation; 1]) -> Result<Vec<ListedAcl>, KafkaError> {
        let catalog = self.broker.fresh_for_admin().await?;
        let permission = Action::to(Right::Administer).or_acl(Cluster, machine::Acl::CLUSTER, operation);
        self.require(&permission, Code::CLUSTER_AUTHORIZATION_FAILED)?;
        Ok(list(&catalog.cluster.access))
    }

    pub(super) async fn describe_acls(&self, request: DescribeAcls) -> DescribeAclsResponse {
        let existing = self.listed_acls(&[Describe]).await;
        let found = existing.iter().flatten().filter(|it| it.matches(&request.filter));
        let resources = found.map(|it| (it.acl.resource.clone(), vec![it.acl.entry.clone()]));
        DescribeAclsResponse {
            throttle_ms: 0,
            resources: distinct(resources.collect()),
            outcome: existing.into(),
        }
    }

    pub(super) async fn create_acls(&self, request: CreateAcls) -> CreateAclsResponse {
        let mut response = CreateAclsResponse::default();
        for acl in &request.acls {
            response.outcomes.push(self.allow(acl).await.into());
        }
        response
    }

    async fn allow(&self, acl: &Acl) -> Result<(), KafkaError> {
        self.require(&Action::to(Right::Administer), Code::CLUSTER_AUTHORIZATION_FAILED)?;
        let (to, acl) = acl
            .to_stored()
            .map_err(|reason| Code::INVALID_REQUEST.with_reason(reason))?;
        if self.broker.fresh_for_admin().await?.has(Feature::Acls) {
            return self.control(Body::ChangeAccess(ChangeAccess::AddAcl { to, acl })).await;
        }
        let reason = "this ACL requires cluster level 4: see `seachange level`";
        for grant in grants_of(&to, &acl).ok_or(Code::INVALID_REQUEST.with_reason(reason))? {
            self.control(Body::ChangeAccess(ChangeAccess::Allow { to: to.clone(), grant }))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn delete_acls(&self, request: DeleteAcls) -> DeleteAclsResponse {
        let (mut existing, mut response) = (self.listed_acls(&[Alter]).await, DeleteAclsResponse::default());
        for filter in &request.filters {
            let found = existing
                .iter_mut()
                .flat_map(|all| all.extract_if(.., |it| it.matches(filter)));
            let (found, mut deleted) = (found.collect::<Vec<_>>(), Vec::new());
            for ListedAcl { acl, removal } in found {
                let done = match removal {
                    Ok(change) => self.control(Body::ChangeAccess(change)).await,
                    Err(reason) => Err(Code::POLICY_VIOLATION.with_reason(reason)),
                };
                deleted.push((done.into(), acl));
            }
            response
                .filters
                .push((existing.as_ref().map_err(Clone::clone).into(), distinct(deleted)));
        }
        response
    }
}

fn list(access: &Access) -> Vec<ListedAcl> {
    let mut listed = Vec::new();
    for (to, acls) in access.acls.iter() {
        listed.extend(acls.iter().map(|acl| ListedAcl {
            acl: Acl::of(to, acl),
            removal: Ok(ChangeAccess::RemoveAcl {
                from: to.clone(),
                acl: acl.clone(),
            }),
        }));
    }
    for (to, roles) in access.assignments.iter() {
        for role in roles {
            for grant in access.role(role).into_iter().flatten() {
                if listed.len() >= ELEMENTS_MAX {
                    return listed;
                }
                let removal = if *role == to.own_role() {
                    Ok(ChangeAccess::Disallow {
                        to: to.clone(),
                        grant: grant.clone(),
                    })
                } else {
                    Err(format!(
                        "the grant belongs to a role; to revoke that role, run: seachange role revoke {role} {to}"
                    ))
                };
                listed.extend(acls_of(grant).iter().map(|acl| ListedAcl {
                    acl: Acl::of(to, acl),
                    removal: removal.clone(),
                }));
            }
        }
    }
    listed
}
