//! Runs five members in virtual time, one of them behind a flapping link. Times are in milliseconds.
use foca::{Config, Foca, Identity, Notification, PostcardCodec, Runtime, Timer};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

const FLAPPER: usize = 4;

/// Rejoins after it is declared down, as the other libraries' members do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    index: usize,
    run: u64,
}

impl Identity for Id {
    type Addr = usize;
    fn renew(&self) -> Option<Self> {
        Some(Id { index: self.index, run: self.run + 1 })
    }
    fn addr(&self) -> usize {
        self.index
    }
    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.run > other.run
    }
}

enum Event {
    Join,
    Link { is_down: bool },
    Data(Vec<u8>),
    Timer(Timer<Id>),
}

#[derive(Default)]
struct World {
    now: u64,
    /// The member that is handling an event.
    current: usize,
    agenda: BTreeMap<(u64, u64), (usize, Event)>,
    added: u64,
    is_down: bool,
    is_wrong: bool,
}

impl World {
    fn add(&mut self, at: u64, member: usize, event: Event) {
        self.added += 1;
        self.agenda.insert((at, self.added), (member, event));
    }
}

impl Runtime<Id> for World {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        if let Notification::MemberDown(id) = notification {
            self.is_wrong |= self.current != FLAPPER && id.index != FLAPPER;
        }
    }
    fn send_to(&mut self, to: Id, data: &[u8]) {
        if !self.is_down || (self.current != FLAPPER && to.index != FLAPPER) {
            self.add(self.now + 1, to.index, Event::Data(data.to_vec()));
        }
    }
    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.add(self.now + after.as_millis() as u64, self.current, Event::Timer(timer));
    }
}

/// Returns whether a healthy member reported another as failed.
fn flap(seed: u64) -> bool {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut world = World::default();
    let config = Config::new_lan(NonZeroU32::new(5).unwrap());
    let mut members: Vec<_> = (0..=FLAPPER)
        .map(|index| Foca::new(Id { index, run: 0 }, config.clone(), SmallRng::from_rng(&mut random), PostcardCodec))
        .collect();
    for index in 1..=FLAPPER {
        world.add(1000 * index as u64 + random.random_range(0..1000), index, Event::Join);
    }

    let (down, up): (u64, u64) = if seed % 2 == 0 { (400, 100) } else { (6000, 300) };
    let has_jitter = random.random_bool(0.5);
    let mut at = random.random_range(10_000..11_000);
    for _ in 0..60_000u64.div_ceil(down + up) {
        for (is_down, length) in [(true, down), (false, up)] {
            world.add(at, FLAPPER, Event::Link { is_down });
            at += if has_jitter { random.random_range(length / 2..length * 3 / 2) } else { length };
        }
    }

    while let Some(((now, _), (index, event))) = world.agenda.pop_first() {
        if now > at + 10_000 {
            break;
        }
        assert!(now < 9000 || now >= 10_000 || members[index].num_members() == FLAPPER, "members are missing");
        (world.now, world.current) = (now, index);
        let member = &mut members[index];
        let result = match event {
            Event::Join => member.announce(Id { index: 0, run: 0 }, &mut world),
            Event::Data(data) => member.handle_data(&data, &mut world),
            Event::Timer(timer) => member.handle_timer(timer, &mut world),
            Event::Link { is_down } => {
                world.is_down = is_down;
                Ok(())
            }
        };
        if let Err(error) = result {
            eprintln!("foca, seed {seed}: {error}");
        }
    }
    world.is_wrong
}

pub fn figures() -> Vec<(String, f64)> {
    vec![("runs with a false failure".into(), (1..=200).filter(|&seed| flap(seed)).count() as f64)]
}
