//! A unique name that its user can change. Each name that is taken is an actor, which knows its owner.

use vsr_server::prelude::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Refused {
    Invalid,
    Taken,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct User {
    name: Option<String>,
}

#[actor(name = "user")]
impl User {
    #[transaction]
    fn rename(&mut self, tx: &mut Transaction<Self>, name: String) -> Result<(), Refused> {
        let name = normalize(&name)?;
        if self.name.as_ref() == Some(&name) {
            return Ok(());
        }

        if let Some(old_name) = self.name.replace(name.clone()) {
            tx.invoke(old_name, Release);
        }
        tx.invoke(name, Claim { user: tx.key().into() })
    }
}

/// Returns the key of a name. Keys are compared byte by byte, so `Ada` must become `ada`.
fn normalize(name: &str) -> Result<String, Refused> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_plain || !(1..=32).contains(&name.len()) {
        return Err(Refused::Invalid);
    }
    Ok(name.to_ascii_lowercase())
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Name {
    owner: Option<String>,
}

#[actor(name = "name")]
impl Name {
    #[transaction]
    fn claim(&mut self, user: String) -> Result<(), Refused> {
        if self.owner.is_some() {
            return Err(Refused::Taken);
        }

        self.owner = Some(user);
        Ok(())
    }

    #[message]
    fn release(&mut self, cx: &mut ActorContext<Self>) {
        cx.delete();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failover::Group;

    fn rename(user: &mut TestActor<User>, name: &str) -> Result<(), Refused> {
        user.invoke(Rename { name: name.into() }).unwrap()
    }

    #[test]
    fn a_refused_user_keeps_the_old_name() {
        let mut user = TestActor::<User>::new("1");
        user.with_actor("bob", Name { owner: Some("2".into()) });
        assert_eq!(rename(&mut user, "ada"), Ok(()));

        assert_eq!(rename(&mut user, "Bob"), Err(Refused::Taken));
        for name in ["", "bob ", &"b".repeat(33)] {
            assert_eq!(rename(&mut user, name), Err(Refused::Invalid));
        }

        assert_eq!(user.state().name.unwrap(), "ada");
        assert_eq!(user.actor::<Name>("ada").state().owner.unwrap(), "1");
    }

    #[test]
    fn a_name_is_free_once_its_owner_takes_a_different_one() {
        let mut owner = TestActor::<User>::new("1");
        let mut rival = owner.actor::<User>("2");
        assert_eq!(rename(&mut owner, "ada"), Ok(()));

        assert_eq!(rename(&mut owner, "Ada"), Ok(()));
        assert_eq!(rename(&mut rival, "ada"), Err(Refused::Taken));

        assert_eq!(rename(&mut owner, "countess"), Ok(()));
        assert_eq!(rename(&mut rival, "ada"), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn one_of_four_rivals_gets_each_name_in_a_failover() {
        let group = Group::start().await;
        let system = &group.system;
        let user = |number: u32| system.actor::<User>(number.to_string());
        let old_name = |number| format!("old{number}");
        let new_name = |number| format!("new{}", number / 4);
        for number in 0..40 {
            assert_eq!(user(number).invoke(Rename { name: old_name(number) }).await, Ok(Ok(())));
        }

        let claim =
            async |number| user(number).invoke(Rename { name: new_name(number) }).await.unwrap();
        let replies = group.fail_over_during(40, claim).await;
        assert_eq!(replies.iter().flatten().count(), 10);
        assert_eq!(system.list::<Name>(None).await.unwrap().len(), 40);

        for (number, reply) in (0..).zip(replies) {
            let name = if reply.is_ok() { new_name(number) } else { old_name(number) };
            let owner = system.actor::<Name>(&name).state().await.unwrap().0.owner;

            assert_eq!(owner, Some(number.to_string()));
            assert_eq!(user(number).state().await.unwrap().0.name, Some(name));
        }
    }
}
