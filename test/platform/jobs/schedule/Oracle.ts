/** Lists scheduled times by brute force. It shares no code with the scheduler: each expression is restated as a
 * predicate, and each zone's 2027 clock changes are written out. */

export const minute = 60_000
export const hour = 60 * minute
export const day = 24 * hour

export interface Zone {
  readonly name: string
  /** The offset on January 1, in minutes. */
  readonly offset: number
  /** Each change's time, and the offset from then on. */
  readonly changes: ReadonlyArray<readonly [time: number, offset: number]>
}

const zone = (name: string, offset: number, changes: Readonly<Record<string, number>>): Zone => ({
  name,
  offset,
  changes: Object.entries(changes).map(([time, to]) => [Date.parse(time), to])
})

export const berlin = zone("Europe/Berlin", 60, { "2027-03-28T01:00Z": 120, "2027-10-31T01:00Z": 60 })
export const newYork = zone("America/New_York", -300, { "2027-03-14T07:00Z": -240, "2027-11-07T06:00Z": -300 })
/** Its clocks change by half an hour. */
export const lordHowe = zone("Australia/Lord_Howe", 660, { "2027-04-03T15:00Z": 630, "2027-10-02T15:30Z": 660 })
/** Its clocks change at midnight. */
export const havana = zone("America/Havana", -300, { "2027-03-14T05:00Z": -240, "2027-11-07T05:00Z": -300 })
export const zones = [berlin, newYork, lordHowe, havana]

export interface Expression {
  readonly cron: string
  readonly minutes: ReadonlyArray<number>
  /** Absent if the expression matches every hour. */
  readonly hours?: ReadonlyArray<number>
  readonly seconds?: ReadonlyArray<number>
  readonly onDay?: (date: Date) => boolean
}

/** Returns the scheduled times in `(after, through]`, walking through every quarter of an hour. Expressions may only
 * name minutes that are multiples of 15. */
export const times = (
  expression: Expression,
  { changes, offset }: Zone,
  after: number,
  through: number
): Array<number> => {
  const { hours, minutes, onDay, seconds = [0] } = expression
  const step = 15 * minute
  const wallAt = (time: number) => time + minute * (changes.findLast(([at]) => at <= time)?.[1] ?? offset)
  const matches = (wall: number) =>
    minutes.includes(wall % hour / minute) && (hours?.includes(Math.floor(wall % day / hour)) ?? true) &&
    (onDay?.(new Date(wall)) ?? true)
  const found = new Set<number>()
  const start = after - after % step - day
  let latestWall = wallAt(start)
  for (let time = start + step; time <= through; time += step) {
    const wall = wallAt(time)
    if (hours !== undefined) {
      if (wall <= latestWall) continue
      for (let lost = latestWall + step; lost < wall; lost += step) if (matches(lost)) found.add(time)
    }
    latestWall = wall
    if (matches(wall)) { for (const second of seconds) found.add(time + 1000 * second) }
  }
  return [...found].filter((time) => time > after && time <= through)
}
