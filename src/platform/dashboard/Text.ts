/** Text formatting for the dashboard. PURE. */
import type * as Schemas from "../api/Schemas.ts"

export const formatList = (names: ReadonlyArray<string>): string =>
  names.length < 3 ? names.join(" and ") : `${names.slice(0, 2).join(", ")} and ${names.length - 2} more`

const small = ["No", "One", "Two", "Three", "Four", "Five", "Six", "Seven", "Eight", "Nine", "Ten"]

/** Spells out a small number for the start of a sentence. */
const spellCount = (count: number): string => small[count] ?? String(count)

/** The findings of `shoal doctor`. A token that is limited to some functions may not read them. */
export type Checkup = ReadonlyArray<Schemas.Finding> | "pending" | "forbidden"

export interface Health {
  readonly isWell: boolean
  readonly text: string
}

/** Capitalizes the text, and ends it with a period. */
export const sentence = (text: string): string =>
  `${text.slice(0, 1).toUpperCase()}${text.slice(1).replace(/\.$/, "")}.`

/** Summarizes cluster health in one sentence. Only a checkup without failures counts as healthy. */
export const health = (members: ReadonlyArray<Pick<Schemas.Member, "id" | "status">>, checkup: Checkup): Health => {
  const of = (status: Schemas.Member["status"]) =>
    members.filter((member) => member.status === status).map(({ id }) => id)
  const dead = of("dead")
  const suspect = of("suspect")
  const alive = of("alive")
  if (dead.length > 0) {
    return { isWell: false, text: `${formatList(dead)} ${dead.length === 1 ? "has" : "have"} failed.` }
  }
  if (suspect.length > 0) {
    return { isWell: false, text: `${formatList(suspect)} ${suspect.length === 1 ? "is" : "are"} not responding.` }
  }
  const count = alive.length
  const nodes = count === 1 ? "One node" : `${spellCount(count)} nodes`
  if (typeof checkup === "string") {
    return { isWell: true, text: `${nodes}${checkup === "pending" ? ", checking …" : " up."}` }
  }
  const failures = checkup.filter(({ isWell }) => !isWell).length
  return failures === 0
    ? { isWell: true, text: `${nodes}, ${count === 1 ? "" : "all "}healthy.` }
    : {
      isWell: false,
      text: `${spellCount(failures)} ${failures === 1 ? "problem needs" : "problems need"} attention.`
    }
}

const describeCause = ({ cause, former }: Schemas.Reign): string => {
  const other = former ?? "the former master"
  switch (cause) {
    case "first":
      return ", because it was the first node"
    case "joined":
      return ""
    case "handover":
      return `, after a handover from ${other}`
    case "failed":
      return `, because ${other} failed`
    case "left":
      return `, because ${other} left`
    case "restarted":
      return `, because ${other} restarted`
    case "met":
      return ", after a network partition healed"
  }
}

const time = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" } as const
const ofDay = new Intl.DateTimeFormat("en", time)
const ofYear = new Intl.DateTimeFormat("en", { ...time, day: "numeric", month: "short" })

const ofMinute = new Intl.DateTimeFormat("en", { ...time, second: "2-digit" })

/** Formats a time of day with seconds. A time at least 20 hours ago is shown with its date and without seconds. */
export const moment = (at: number, now: number): string => (now - at < 20 * 3_600_000 ? ofMinute : ofYear).format(at)

/** Formats a time, and includes the date for times at least 20 hours ago. */
export const clock = (at: number, now: number): string => (now - at < 20 * 3_600_000 ? ofDay : ofYear).format(at)

/** Describes when and why the current master took over. */
export const reign = (one: Schemas.Reign, now: number): string =>
  one.cause === "joined"
    ? `${one.master} is master`
    : `${one.master} has been master since ${clock(one.at, now)}${describeCause(one)}`

/** Formats an entry in the master history. */
export const describeMasterChange = (one: Schemas.Reign, now: number): string =>
  one.cause === "joined"
    ? `${one.master} was master when this node joined`
    : `${clock(one.at, now)} ${one.master} became master${describeCause(one)}`

/** Describes a canary's share of traffic. */
export const share = ({ isPaused, share }: NonNullable<Schemas.Listed["rollout"]>): string =>
  `${share}% of traffic${isPaused ? ", paused" : ""}`

/** Strips color codes from function output and replaces other control characters with `?`. */
export const sanitize = (text: string): string =>
  text.replace(/\u001b\[[0-9;]*m/g, "").replace(/[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f]/g, "?")

/** Escapes control characters, so that different keys never look the same. */
export const printable = (key: string): string =>
  sanitize(/\p{Cc}/u.test(key) || key === "" ? JSON.stringify(key) : key)

/** Formats a count as `950`, `12.3k` or `4.1M`. */
export const amount = (value: number): string => {
  if (value < 10_000) return String(value)
  const [scaled, unit] = value < 1e6 ? [value / 1e3, "k"] : value < 1e9 ? [value / 1e6, "M"] : [value / 1e9, "G"]
  return `${scaled < 100 ? scaled.toFixed(1) : Math.round(scaled)}${unit}`
}

/** Formats a duration as `0.8 ms`, `12 ms` or `3.4 s`. */
export const duration = (milliseconds: number): string => {
  if (milliseconds < 10) return `${milliseconds.toFixed(1)} ms`
  if (milliseconds < 1000) return `${Math.round(milliseconds)} ms`
  return `${(milliseconds / 1000).toFixed(1)} s`
}

/** Formats an elapsed time using a single unit. */
export const age = (milliseconds: number): string => {
  const seconds = Math.max(0, Math.floor(milliseconds / 1000))
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86_400)} days`
}

/** Formats the time until something is due, which may have passed. */
export const due = (milliseconds: number): string =>
  milliseconds < 0 ? `${age(-milliseconds)} ago` : `in ${age(milliseconds)}`

export const memory = (mb: number): string => `${mb.toFixed(mb < 10 ? 1 : 0)} MiB`

export const size = (bytes: number): string =>
  bytes < 1024
    ? `${bytes} B`
    : bytes < 1024 * 1024
    ? `${Math.round(bytes / 1024)} KiB`
    : `${(bytes / 1024 / 1024).toFixed(1)} MiB`

/** Derives a function name from a file name, as `shoal deploy` does. The result is empty if there are no letters or
 * digits. */
export const functionName = (file: string): string =>
  file.replace(/\.[^.]*$/, "").toLowerCase().replace(/[^a-z0-9]+/g, "-").slice(0, 63).replace(/^-+|-+$/g, "")
