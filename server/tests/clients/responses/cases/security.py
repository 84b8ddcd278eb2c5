"""ACLs, SCRAM credentials, and SASL requests on a plaintext listener. security.sh compares denials and logins."""

from ..session import scenario


def acl(s):
    return dict(ResourceType=2, ResourceName=s.name("t"), Principal="User:a", Host="*", Operation=3, PermissionType=3)


def filters(s):
    s.must("CreateAcls", 3, Creations=[acl(s)])
    anyone = dict(PrincipalFilter=None, HostFilter=None, Operation=1, PermissionType=1)
    valid = dict(anyone, ResourceTypeFilter=2, ResourceNameFilter=s.name("t"))
    yield "no match", dict(valid, PrincipalFilter="User:b")
    yield "unknown operation", dict(valid, Operation=99)
    yield "unknown type", dict(valid, ResourceTypeFilter=0)
    yield "valid", valid
    yield "matching", dict(valid, PatternTypeFilter=2)


@scenario("CreateAcls")
def create_acls(s):
    for case, fields in {
        "valid": {},
        "again": {},
        "empty name": dict(ResourceName=""),
        "invalid principal": dict(Principal="a"),
        "wrong cluster name": dict(ResourceType=4),
        "any operation": dict(Operation=1),
        "any type": dict(ResourceType=1),
        "unknown operation": dict(Operation=99),
        "unknown type": dict(ResourceType=0),
    }.items():
        s.check(case, Creations=[acl(s) | fields])


@scenario("DescribeAcls")
def describe_acls(s):
    for case, fields in filters(s):
        s.check(case, fields)


@scenario("DeleteAcls")
def delete_acls(s):
    for case, fields in filters(s):
        s.check(case, Filters=[fields])


def credential(s):
    return dict(Name=s.name("u"), Mechanism=1, Iterations=4096, Salt=b"salt", SaltedPassword=bytes(32))


@scenario("AlterUserScramCredentials")
def alter_user_scram_credentials(s):
    valid, deletion = credential(s), dict(Name=s.name("u"), Mechanism=1)
    s.check("valid", Upsertions=[valid])
    s.check("empty name", Upsertions=[dict(valid, Name="")])
    s.check("unknown mechanism", Upsertions=[dict(valid, Mechanism=9)])
    for iterations in (1, 100_000):
        s.check(f"iterations {iterations}", Upsertions=[dict(valid, Iterations=iterations)])
    s.check("twice", Upsertions=[valid, valid])
    s.check("set and delete", Upsertions=[valid], Deletions=[deletion])
    s.check("delete", Deletions=[deletion])
    s.check("delete again", Deletions=[deletion])


@scenario("DescribeUserScramCredentials")
def describe_user_scram_credentials(s):
    s.must("AlterUserScramCredentials", 0, Upsertions=[credential(s)])
    user = dict(Name=s.name("u"))
    s.check("all", Users=None, own="Results")
    s.check("empty", own="Results")
    s.check("named", Users=[user, dict(Name="missing")])
    s.check("twice", Users=[user, user])


@scenario("SaslHandshake")
def sasl_handshake(s):
    s.check("plain", Mechanism="PLAIN")
    s.check("unknown mechanism", Mechanism="nonsense")


@scenario("SaslAuthenticate")
def sasl_authenticate(s):
    s.check("no handshake", AuthBytes=b"\0user\0password")
