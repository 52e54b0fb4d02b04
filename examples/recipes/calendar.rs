//! Starts a workflow on the first of each month, at 06:00 UTC.

use std::time::SystemTime;
use time::{Duration, UtcDateTime};
use vsr_server::prelude::*;

#[derive(Serialize, Deserialize)]
struct Report;

#[saga(name = "report")]
impl Report {
    async fn run(self, _cx: Saga<Self>) -> Result<(), Aborted> {
        // The steps of your report go here.
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Schedule {
    next_run: Option<SystemTime>,
}

#[actor(name = "schedule")]
impl Schedule {
    #[message]
    fn enable(&mut self, cx: &mut ActorContext<Self>) {
        // A repeat must not replace a run that is overdue.
        let next_run = self.next_run.unwrap_or_else(|| run_after(cx.now()));
        self.schedule(cx, next_run);
    }

    #[message]
    fn start_report(&mut self, cx: &mut ActorContext<Self>, due: SystemTime) {
        let key = format!("{}/{}", cx.key(), UtcDateTime::from(due).date());
        cx.start(key, Report);

        // This catches up after an outage. To skip the missed months, pass `cx.now()`.
        self.schedule(cx, run_after(due));
    }

    fn schedule(&mut self, cx: &mut ActorContext<Self>, due: SystemTime) {
        self.next_run = Some(due);
        cx.set_timer_at("run", due, StartReport { due }.into());
    }
}

fn run_after(time: SystemTime) -> SystemTime {
    let time = UtcDateTime::from(time);
    let first = time.date().replace_day(1).expect("each month has a first day");
    let this_month = first.midnight().as_utc() + Duration::hours(6);
    if this_month > time {
        return this_month.into();
    }

    let days = first.month().length(first.year());
    (this_month + Duration::days(days.into())).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use time::{Date, Month};

    fn first_of(year: i32, month: Month, hour: u8) -> SystemTime {
        Date::from_calendar_date(year, month, 1)
            .unwrap()
            .with_hms(hour, 0, 0)
            .unwrap()
            .as_utc()
            .into()
    }

    #[test]
    fn each_month_gets_one_report_through_an_outage_and_a_leap_day() {
        let mut schedule = TestActor::<Schedule>::new("sales");
        schedule.set_time(first_of(2031, Month::December, 5));
        schedule.invoke(Enable).unwrap();

        schedule.set_time(first_of(2032, Month::March, 5));
        schedule.invoke(Enable).unwrap();
        schedule.advance(std::time::Duration::from_secs(1)).unwrap();

        let keys =
            Vec::from_iter(schedule.take_sent::<Run<Report>>().into_iter().map(|(key, _)| key));
        assert_eq!(keys, ["sales/2031-12-01", "sales/2032-01-01", "sales/2032-02-01"]);
        assert_eq!(schedule.timers(), [("run".into(), first_of(2032, Month::March, 6))]);
    }
}
