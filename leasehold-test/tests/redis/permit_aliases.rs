//! The permit semaphores `x` and `{x}` beside permits that have no mark, and under an ACL.

use leasehold::{Error, PermitSemaphore};
use leasehold_test::{Server, long_timeouts};

/// Adds a permit as Redisson or Leasehold 0.1.1 would have acquired it.
async fn add_unmarked_permit(server: &Server, name: &str) {
    let id = "0123456789a\0\0\0\0\u{1}";
    let add = ["ZADD", "{x}:timeout", "4102444800000", id];
    server.query::<()>(&add).await;
    server.query::<()>(&["SET", name, "1"]).await;
}

async fn semaphore(url: &str, name: &str) -> leasehold::Result<PermitSemaphore> {
    let client = long_timeouts().connect(url).await?;
    Ok(client.permit_semaphore(name).size(2))
}

#[tokio::test]
async fn an_unmarked_permit_of_the_alias_is_a_collision() {
    for [held, other] in [["x", "{x}"], ["{x}", "x"]] {
        let server = Server::start().await;
        add_unmarked_permit(&server, held).await;
        let other = semaphore(&server.url(), other).await.unwrap();
        let refused = other.acquire().await;
        assert!(matches!(refused, Err(Error::Protocol(_))), "{refused:?}");
        let held = semaphore(&server.url(), held).await.unwrap();
        held.acquire().await.unwrap().release().await.unwrap();
    }
}

#[tokio::test]
async fn a_semaphore_needs_no_permission_for_its_alias() {
    for name in ["x", "{x}"] {
        let server = Server::start().await;
        let keys = format!("~{name} ~{{x}}:timeout ~leasehold:client:*");
        let user = format!("ACL SETUSER app on >secret +@all allchannels {keys}");
        server.query::<()>(&Vec::from_iter(user.split(' '))).await;
        add_unmarked_permit(&server, name).await;
        let url = server.url().replace("//", "//app:secret@");
        let semaphore = semaphore(&url, name).await.unwrap();
        let permit = semaphore.acquire().await.unwrap();
        assert!(semaphore.try_acquire().await.unwrap().is_none());
        permit.release().await.unwrap();
        assert_eq!(semaphore.permits().await.unwrap(), 2);

        // A server that lets a script ask first logs no violation.
        let can_ask = ["EVAL", "return redis.acl_check_cmd and 1 or 0", "0"];
        let violations: Vec<redis::Value> = server.query(&["ACL", "LOG"]).await;
        assert!(violations.is_empty() || !server.query::<bool>(&can_ask).await);
    }
}
