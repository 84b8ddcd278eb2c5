//! The SASL, ACL and SCRAM credential requests.

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiKey, CreateAclsRequest, DeleteAclsRequest,
    DescribeAclsRequest, DescribeUserScramCredentialsRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};

use super::{Sample, decode_as, encode, text, transactions};

/// How many bytes kafka-protocol reads of a body.
pub(super) fn decode(key: ApiKey, version: i16, body: &Bytes) -> Result<usize, String> {
    match key {
        ApiKey::SaslHandshake => decode_as::<SaslHandshakeRequest>(version, body),
        ApiKey::SaslAuthenticate => decode_as::<SaslAuthenticateRequest>(version, body),
        ApiKey::DescribeAcls => decode_as::<DescribeAclsRequest>(version, body),
        ApiKey::CreateAcls => decode_as::<CreateAclsRequest>(version, body),
        ApiKey::DeleteAcls => decode_as::<DeleteAclsRequest>(version, body),
        ApiKey::DescribeUserScramCredentials => {
            decode_as::<DescribeUserScramCredentialsRequest>(version, body)
        }
        ApiKey::AlterUserScramCredentials => {
            decode_as::<AlterUserScramCredentialsRequest>(version, body)
        }
        _ => transactions::decode(key, version, body),
    }
}

impl Sample {
    pub(super) fn security(&self, key: ApiKey) -> Vec<Bytes> {
        match key {
            ApiKey::SaslHandshake => {
                self.full_and_empty(&SaslHandshakeRequest::default().with_mechanism(text("PLAIN")))
            }
            ApiKey::SaslAuthenticate => self.full_and_empty(
                &SaslAuthenticateRequest::default()
                    .with_auth_bytes(Bytes::from_static(b"n,,n=alice,r=nonce"))
                    .with_unknown_tagged_fields(self.tags(2)),
            ),
            ApiKey::DescribeAcls => self.full_and_empty(
                &DescribeAclsRequest::default()
                    .with_resource_name_filter(Some(text("orders")))
                    .with_principal_filter(Some(text("User:alice")))
                    .with_host_filter(None)
                    .with_unknown_tagged_fields(self.tags(2)),
            ),
            ApiKey::CreateAcls => self.create_acls(),
            ApiKey::DeleteAcls => self.delete_acls(),
            ApiKey::DescribeUserScramCredentials => self.describe_user_scram_credentials(),
            ApiKey::AlterUserScramCredentials => self.alter_user_scram_credentials(),
            _ => self.transactions(key),
        }
    }

    fn create_acls(&self) -> Vec<Bytes> {
        let creation = AclCreation::default()
            .with_resource_name(text("orders"))
            .with_principal(text("User:alice"))
            .with_host(text("*"))
            .with_unknown_tagged_fields(self.tags(2));
        self.full_and_empty(
            &CreateAclsRequest::default()
                .with_creations(vec![creation, AclCreation::default()])
                .with_unknown_tagged_fields(self.tags(2)),
        )
    }

    fn delete_acls(&self) -> Vec<Bytes> {
        let named = DeleteAclsFilter::default()
            .with_resource_name_filter(Some(text("orders")))
            .with_principal_filter(Some(text("User:alice")))
            .with_host_filter(Some(text("*")))
            .with_unknown_tagged_fields(self.tags(2));
        let any = DeleteAclsFilter::default()
            .with_resource_name_filter(None)
            .with_principal_filter(None)
            .with_host_filter(None);
        self.full_and_empty(
            &DeleteAclsRequest::default()
                .with_filters(vec![named, any])
                .with_unknown_tagged_fields(self.tags(2)),
        )
    }

    fn describe_user_scram_credentials(&self) -> Vec<Bytes> {
        let user =
            UserName::default().with_name(text("alice")).with_unknown_tagged_fields(self.tags(0));
        let full = DescribeUserScramCredentialsRequest::default()
            .with_users(Some(vec![user, UserName::default()]))
            .with_unknown_tagged_fields(self.tags(0));
        let none = DescribeUserScramCredentialsRequest::default().with_users(Some(Vec::new()));
        let null = DescribeUserScramCredentialsRequest::default().with_users(None);
        [full, none, null].iter().map(|request| encode(request, self.version)).collect()
    }

    fn alter_user_scram_credentials(&self) -> Vec<Bytes> {
        let deletion = ScramCredentialDeletion::default()
            .with_name(text("alice"))
            .with_unknown_tagged_fields(self.tags(0));
        let upsertion = ScramCredentialUpsertion::default()
            .with_name(text("bob"))
            .with_salt(Bytes::from_static(b"salt"))
            .with_salted_password(Bytes::from_static(b"salted"))
            .with_unknown_tagged_fields(self.tags(0));
        self.full_and_empty(
            &AlterUserScramCredentialsRequest::default()
                .with_deletions(vec![deletion, ScramCredentialDeletion::default()])
                .with_upsertions(vec![upsertion, ScramCredentialUpsertion::default()])
                .with_unknown_tagged_fields(self.tags(0)),
        )
    }
}
