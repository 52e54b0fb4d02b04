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

    #[transaction]
    fn start_report(&mut self, tx: &mut Transaction<Self>, due: SystemTime) -> Result<(), String> {
        // Only this run has this key, so a taken one means that it was started by hand.
        _ = tx.try_start(key_of_run(tx.key(), due), Report);

        // This catches up after an outage. To skip the missed months, pass `tx.now()`.
        self.schedule(tx, run_after(due));
        Ok(())
    }

    fn schedule(&mut self, cx: &mut ActorContext<Self>, due: SystemTime) {
        self.next_run = Some(due);
        cx.set_timer_at("run", due, StartReport { due }.into());
    }
}

/// A date would not do. In local time, two daily runs have the same date in UTC when the clocks go forward.
fn key_of_run(schedule: &str, due: SystemTime) -> String {
    let due = UtcDateTime::from(due);
    let (hour, minute, second) = due.as_hms();
    format!("{schedule}/{}T{hour:02}:{minute:02}:{second:02}Z", due.date())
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

        let was_started = ["2031-12", "2032-01", "2032-02", "2032-03"].map(|month| {
            schedule.actor::<Run<Report>>(format!("sales/{month}-01T06:00:00Z")).exists()
        });
        assert_eq!(was_started, [true, true, true, false]);
        assert_eq!(schedule.timers(), [("run".into(), first_of(2032, Month::March, 6))]);
    }

    #[test]
    fn two_runs_on_one_date_have_different_keys() {
        let [early, late] =
            [0, 23].map(|hour| key_of_run("daily", first_of(2032, Month::March, hour)));
        assert_ne!(early, late);
    }
}
