//! Errors name the flag or environment variable that supplied a value, never a builder method.

use leasehold_test::TestCa;

use crate::support::{Fixture, Process, ProcessOutput};

/// Invalid invocations, and what their error messages must contain.
const INVALID: &[(&str, &[&str])] = &[
    ("run k --ttl 5ms -- true", &["--ttl", "5ms"]),
    ("run k --ttl 200years -- true", &["--ttl"]),
    ("run k --lease 1ms -- true", &["--lease", "1ms"]),
    ("run k --permits 2 --ttl 5ms -- true", &["--ttl", "5ms"]),
    (
        "run k --grace 20s -- true",
        &["--grace (20s)", "--ttl (30s)"],
    ),
    ("run k --permits 0 -- true", &["--permits", "0"]),
    ("run k --label a\tb -- true", &["--label"]),
    ("acquire k --lease 1ms", &["--lease", "1ms"]),
    ("renew k --hold $HOLD --lease 1ms", &["--lease", "1ms"]),
    ("release k --hold me", &["--hold", "\"me\""]),
    ("status {}", &["name", "\"{}\""]),
    ("ls --prefix {}", &["--prefix", "\"{}\""]),
    ("status k --prefix {}", &["--prefix", "\"{}\""]),
    ("LEASEHOLD_PREFIX={} status k", &["LEASEHOLD_PREFIX"]),
    ("LEASEHOLD_PREFIX=a ls --prefix {}", &["--prefix"]),
    ("LEASEHOLD_PREFIX=a --prefix {} ls", &["--prefix"]),
    ("ls --url local: --replicas 1", &["--replicas"]),
    ("run k --url memory: -- true", &["--url", "one process"]),
    ("doctor --url memory:a --url memory:b", &["one process"]),
    (
        "LEASEHOLD_URL=memory:a ls",
        &["LEASEHOLD_URL", "one process"],
    ),
    ("run k --replicas 1 -- true", &["--replicas", "WAIT"]),
    (
        "LEASEHOLD_REPLICAS=1 ls --url local:",
        &["LEASEHOLD_REPLICAS"],
    ),
    (
        "ls --url local: --connect-timeout 0",
        &["--connect-timeout"],
    ),
    (
        "LEASEHOLD_RESPONSE_TIMEOUT=2h ls --url local:",
        &["LEASEHOLD_RESPONSE_TIMEOUT"],
    ),
    ("LEASEHOLD_REPLICAS= ls", &["LEASEHOLD_REPLICAS"]),
    (
        "LEASEHOLD_REPLICAS=1 ls --replicas x",
        &["--replicas", "'x'"],
    ),
    (
        "LEASEHOLD_REPLICAS=x ls --replicas 1",
        &["LEASEHOLD_REPLICAS", "'x'"],
    ),
    (
        "LEASEHOLD_SHARDED_PUBSUB=x ls",
        &["LEASEHOLD_SHARDED_PUBSUB"],
    ),
    ("ls --map-address a:x=b", &["--map-address", "a:x"]),
    ("ls --map-address a=b,a=c", &["--map-address", "\"a\""]),
    ("LEASEHOLD_MAP_ADDRESS=a/=b ls", &["LEASEHOLD_MAP_ADDRESS"]),
    ("LEASEHOLD_CACERT= ls", &["LEASEHOLD_CACERT"]),
    ("LEASEHOLD_CERT=cert ls", &["LEASEHOLD_CERT", "--key"]),
    ("ls --cacert ca", &["--cacert \"ca\"", "rediss"]),
    ("ls --cacert ca --url local:", &["--cacert \"ca\""]),
    ("ls $TLS --cacert missing", &["--cacert \"missing\""]),
    ("ls $TLS --cacert junk", &["--cacert \"junk\"", "PEM"]),
    ("doctor $TLS --cacert junk", &["--cacert \"junk\"", "PEM"]),
    (
        "LEASEHOLD_CACERT=junk ls $TLS",
        &["LEASEHOLD_CACERT \"junk\""],
    ),
    ("ls $TLS?ssl_ca_certs=junk", &["--url:", "PEM"]),
    ("ls $TLS?ssl_ca_certs=missing", &["--url:", "ssl_ca_certs"]),
    (
        "ls $TLS?ssl_ca_certs=cert --cacert ca",
        &["--url and --cacert"],
    ),
    (
        "ls $TLS?ssl_certfile=ca --cert cert --key key",
        &["--url and --cert"],
    ),
    (
        "LEASEHOLD_URL=redis://$HOST/99 ls",
        &["LEASEHOLD_URL:", "database"],
    ),
    (
        "ls --url redis-cluster://$HOST",
        &["--url:", "cluster mode"],
    ),
    (
        "ls --url redis-sentinel://$HOST/m",
        &["--url:", "not a sentinel"],
    ),
    (
        "doctor --url redis-sentinel://$HOST/m",
        &["--url:", "not a sentinel"],
    ),
    ("ls --url local:junk", &["--url:", "junk"]),
    ("doctor $REDLOCK $REDLOCK", &["--url:", "same server"]),
    (
        "run k $REDLOCK $REDLOCK $REDLOCK $REDLOCK $REDLOCK -- true",
        &["--url:", "10"],
    ),
    (
        "ls $TLS --cacert ca --cert junk --key key",
        &["--cert \"junk\""],
    ),
    (
        "ls $TLS --cacert ca --cert cert --key junk",
        &["--key \"junk\""],
    ),
    (
        "ls $TLS --cacert ca --cert ca --key key",
        &["--cert \"ca\"", "--key \"key\""],
    ),
    ("ls --cert cert --key=-----BEGIN", &["--key \"<PEM data>\""]),
    ("ls --insecure", &["--insecure is set", "rediss"]),
    ("--insecure ls --url local:", &["--insecure is set"]),
    ("LEASEHOLD_INSECURE=1 ls", &["LEASEHOLD_INSECURE is set"]),
    ("LEASEHOLD_INSECURE=maybe ls $TLS", &["LEASEHOLD_INSECURE"]),
    (
        "ls $TLS --insecure --cacert ca",
        &["--insecure", "--cacert"],
    ),
    ("ls --sni cache", &["--tls-server-name is set", "rediss"]),
    ("ls $TLS --sni cache:6379", &["--tls-server-name", "port"]),
    (
        "LEASEHOLD_TLS_SERVER_NAME= ls $TLS",
        &["LEASEHOLD_TLS_SERVER_NAME"],
    ),
    ("ls --url nonsense", &["--url:"]),
    ("LEASEHOLD_URL= ls", &["LEASEHOLD_URL:"]),
    ("ls --url-file junk", &["--url-file \"junk\""]),
    (
        "LEASEHOLD_URL_FILE=missing ls",
        &["LEASEHOLD_URL_FILE \"missing\""],
    ),
    (
        "LEASEHOLD_DIR=junk ls --url local:",
        &["LEASEHOLD_DIR", "junk"],
    ),
    ("ls $REDLOCK", &["--url supplies 2 URLs"]),
    ("run k $REDLOCK --kind fair -- true", &["--kind mutex"]),
    (
        "run k $REDLOCK --ttl 45s -- true",
        &["--longest-lease", "45s"],
    ),
    (
        "LEASEHOLD_LONGEST_LEASE=7s run k $REDLOCK -- true",
        &["LEASEHOLD_LONGEST_LEASE", "7s"],
    ),
];

/// Runs a command line that may start with an environment variable.
fn run(fixture: &Fixture, line: &str) -> ProcessOutput {
    let url = fixture.server().url();
    let line = line
        .replace("$HOLD", "00000000-0000-4000-8000-000000000000:1")
        .replace("$HOST", url.trim_start_matches("redis://"))
        .replace("$TLS", &url.replace("redis:", "--url=rediss:"))
        .replace("$REDLOCK", &format!("--url {url}/0 --url {url}/1"));
    let args: Vec<_> = line.split(' ').collect();
    let variable = args[0].split_once('=');
    let args = &args[usize::from(variable.is_some())..];
    Process::spawn(fixture.leasehold(args).envs(variable)).wait()
}

#[test]
fn an_invalid_setting_is_reported_with_its_source() {
    let fixture = Fixture::redis_with(&["--rename-command", "WAIT", ""]);
    let ca = TestCa::new();
    let client = ca.sign(&["client"]);
    std::fs::write(fixture.file("ca"), &ca.pem).unwrap();
    std::fs::write(fixture.file("cert"), client.certificate).unwrap();
    std::fs::write(fixture.file("key"), client.key).unwrap();
    std::fs::write(fixture.file("junk"), "text").unwrap();
    let mut failures = vec![];
    for (line, expected) in INVALID {
        let ProcessOutput { code, stderr, .. } = run(&fixture, line);
        let mut in_backticks = stderr.split('`').skip(1).step_by(2);
        let is_subcommand = |code| ["run", "doctor", "leasehold acquire"].contains(&code);
        if code != 64
            || !expected.iter().all(|part| stderr.contains(part))
            || !in_backticks.all(is_subcommand)
        {
            failures.push((line, code, stderr));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn a_lock_name_is_never_mistaken_for_a_setting() {
    let fixture = Fixture::redis();
    for name in ["the URL{}", "`ttl`{}", "é\"`ttl`{}", "\\\"the URL{}\\"] {
        let result = Process::spawn(&mut fixture.leasehold(&["status", name])).wait();
        assert!(result.stderr.contains(&format!("{name:?}")), "{result:?}");
        assert!(!result.stderr.contains("LEASEHOLD_URL"), "{result:?}");
    }
}

#[test]
fn doctor_suggests_flags_instead_of_library_settings() {
    let fixture = Fixture::redis();
    fixture
        .server()
        .command("ACL SETUSER app on nopass +@all ~app:* &*");
    let result = run(&fixture, "doctor --url redis://app@$HOST");
    assert!(result.stdout.contains("set --prefix to"), "{result:?}");
}

#[test]
fn missing_replicas_do_not_suggest_a_library_setting() {
    let result = run(&Fixture::redis(), "run -n k --replicas 1 --ttl 3s -- true");
    assert_eq!(result.code, 69, "{result:?}");
    assert!(
        result.stderr.contains("replica") && !result.stderr.contains('`'),
        "{result:?}"
    );
}

#[test]
fn plain_is_suggested_only_where_it_would_work() {
    let fixture = Fixture::redis();
    fixture.server().command("SET string token");
    fixture.server().command("RPUSH list item");
    for (line, suggested) in [
        ("status string", true),
        ("wait string", true),
        ("unlock string --force", true),
        ("run string -- true", true),
        ("acquire string --lease 1m", true),
        ("run string --kind read -- true", false),
        ("semaphore string wait", false),
        ("counter string", false),
        ("status list", false),
        ("run list -- true", false),
    ] {
        let result = run(&fixture, line);
        assert_eq!(result.code, 65, "{line}: {result:?}");
        assert_eq!(
            result.stderr.contains("--plain"),
            suggested,
            "{line}: {result:?}"
        );
        assert!(!result.stderr.contains("Wire"), "{line}: {result:?}");
    }
}
