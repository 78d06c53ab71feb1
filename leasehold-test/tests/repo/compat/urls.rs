//! The released forms of a store URL, as the manual's page on connecting lists them.

use leasehold::StoreUrl;

/// The forms in each row select the same store with the same settings, and no other row does.
const RELEASED: &[&[&str]] = &[
    &["local:"],
    &["local:/path"],
    &["memory:"],
    &["memory:name"],
    &[
        "redis://h",
        "redis://h:6379",
        "valkey://h",
        "REDIS_URL='REDIS://h'",
        "redis://h?ssl=false",
    ],
    &["redis://h,i", "redis://h:6379,i:6379"],
    &[
        "redis://h/3",
        "redis://h?db=3",
        "redis://h?database=3",
        "redis://h?dbindex=3",
        "redis://h?defaultDatabase=3",
        "redis://h?virtual_host=3",
    ],
    &[
        "redis://u:p%40@h",
        "redis://h?username=u&password=p%40",
        "redis://h?user=u&pass=p%40",
    ],
    &["redis://:p@h", "redis://h?auth=p"],
    &[
        "rediss://h",
        "valkeys://h",
        "redis+ssl://h",
        "redis+tls://h",
        "redis://h?ssl=true",
        "redis://h?tls=1",
        "redis://h?use_ssl=yes",
        "redis://h?use_tls=on",
    ],
    &["redis://h?failover_grace=off"],
    &["rediss://h#insecure"],
    &["rediss://:p@h:6380", "h:6380,password=p,ssl=True"],
    &["rediss://h?ssl_ca_certs=/ca.pem"],
    &["rediss://h?ssl_certfile=/client.pem"],
    &["rediss://h?ssl_certfile=/client.pem&ssl_keyfile=/client.key"],
    &[
        "rediss://h?tls_server_name=n",
        "rediss://h?servername=n",
        "rediss://h?sslHost=n",
        "rediss://h?sni=n",
    ],
    &[
        "unix:///s",
        "redis+unix:///s",
        "redis+socket:///s",
        "redis-socket:///s",
    ],
    &["unix://u:p@/s?db=1", "unix:///s?db=1&user=u&pass=p"],
    &[
        "redis-sentinel://h/m",
        "redis-sentinel://h:26379/m",
        "valkey-sentinel://h/m",
        "redis+sentinel://h/m",
    ],
    &[
        "redis-sentinel://h/m/3",
        "redis-sentinel://h/3#m",
        "redis-sentinel://h/3?sentinelServiceName=m",
    ],
    &[
        "redis-sentinel://h/m?sentinel_username=u&sentinel_password=p",
        "redis-sentinel://h/m?sentinels=u:p",
    ],
    &["rediss-sentinel://h/m", "valkeys-sentinel://h/m"],
    &[
        "redis-cluster://h,i",
        "valkey-cluster://h,i",
        "redis-cluster://h?node=i",
    ],
    &["rediss-cluster://h,i", "valkeys-cluster://h,i"],
    &[
        "redis://h?failover_grace=64s",
        "redis://h?failover_grace=1m4s",
    ],
    &["redis://h?lock_ttl=64s", "redis://h?lock_ttl=64000ms"],
    &["redis://h?replicas=1"],
];

#[test]
fn the_released_urls_keep_their_meaning() {
    let parse = |url: &str| url.parse::<StoreUrl>().expect(url);
    for row in RELEASED {
        for url in *row {
            let parsed = parse(url);
            let equal = RELEASED.iter().filter(|other| parse(other[0]) == parsed);
            assert_eq!(equal.collect::<Vec<_>>(), [row], "{url}");
        }
    }
}
