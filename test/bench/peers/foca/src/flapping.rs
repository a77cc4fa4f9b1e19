//! Runs members in virtual time, some of which lose their link to the others. Times are in milliseconds.
use foca::{Config, Foca, Identity, Notification, PostcardCodec, Runtime, Timer};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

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
    /// The members from this index on are behind the link.
    healthy: usize,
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
            self.is_wrong |= self.current < self.healthy && id.index < self.healthy;
        }
    }
    fn send_to(&mut self, to: Id, data: &[u8]) {
        if !self.is_down || (self.current < self.healthy) == (to.index < self.healthy) {
            self.add(self.now + 1, to.index, Event::Data(data.to_vec()));
        }
    }
    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.add(self.now + after.as_millis() as u64, self.current, Event::Timer(timer));
    }
}

/// The first fault begins within a second of this time.
const SETTLED: u64 = 20_000;

fn flap(seed: u64) -> bool {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut world = World { healthy: 4, ..World::default() };
    let (down, up): (u64, u64) = if seed % 2 == 0 { (400, 100) } else { (6000, 300) };
    let has_jitter = random.random_bool(0.5);
    let mut at = SETTLED + random.random_range(0..1000);
    for _ in 0..60_000u64.div_ceil(down + up) {
        for (is_down, length) in [(true, down), (false, up)] {
            world.add(at, 0, Event::Link { is_down });
            at += if has_jitter { random.random_range(length / 2..length * 3 / 2) } else { length };
        }
    }
    run(world, random, 5, at + 10_000)
}

fn outage(seed: u64) -> bool {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut world = World { healthy: 6, ..World::default() };
    let at = SETTLED + random.random_range(0..1000);
    let healed = at + (3000.0 * 20f64.powf(random.random())) as u64;
    world.add(at, 0, Event::Link { is_down: true });
    world.add(healed, 0, Event::Link { is_down: false });
    run(world, random, 9, healed + 60_000)
}

/// Returns whether a healthy member reported another as failed.
fn run(mut world: World, mut random: SmallRng, size: usize, until: u64) -> bool {
    let config = Config::new_lan(NonZeroU32::new(size as u32).unwrap());
    let mut members: Vec<_> = (0..size)
        .map(|index| Foca::new(Id { index, run: 0 }, config.clone(), SmallRng::from_rng(&mut random), PostcardCodec))
        .collect();
    for index in 1..size {
        world.add(1000 * index as u64 + random.random_range(0..1000), index, Event::Join);
    }

    while let Some(((now, _), (index, event))) = world.agenda.pop_first() {
        if now > until {
            break;
        }
        let is_settling = !(SETTLED - 1000..SETTLED).contains(&now);
        assert!(is_settling || members[index].num_members() == size - 1, "members are missing");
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
            eprintln!("foca: {error}");
        }
    }
    world.is_wrong
}

pub fn figures() -> Vec<(String, f64)> {
    let count = |is_wrong: fn(u64) -> bool| (1..=200).filter(|&seed| is_wrong(seed)).count() as f64;
    vec![("false failures, flapping link".into(), count(flap)), ("false failures, zone outage".into(), count(outage))]
}
