/** Paces notifications, so that flapping problems cannot use up a receiver's daily quota. ntfy.sh accepts 250 messages.
 * Any message draws on one allowance, and a subject's first failure of the day also has a reserve. PURE.
 *
 * Invariants: M5 (the remembered subjects are bounded). */
import * as Bounded from "../../../os/Bounded.ts"
import type { Incident } from "./Incidents.ts"

const dayMs = 86_400_000
const maxSubjects = 10_000

/** Allows `burst` messages at once and `perDay` more, so any 24 hours have at most their sum. */
class Allowance {
  readonly #burst: number
  readonly #intervalMs: number
  #fullAt = -Infinity

  constructor({ burst, perDay }: { readonly burst: number; readonly perDay: number }) {
    this.#burst = burst
    this.#intervalMs = dayMs / perDay
  }

  has(now: number): boolean {
    return this.#fullAt - now <= (this.#burst - 1) * this.#intervalMs
  }

  take(now: number): void {
    this.#fullAt = Math.max(this.#fullAt, now) + this.#intervalMs
  }
}

/** All times are monotonic. */
class Quota {
  readonly #general = new Allowance({ burst: 48, perDay: 72 })
  readonly #reserve = new Allowance({ burst: 48, perDay: 72 })
  /** When each incident was last part of a message. */
  readonly #sentAt = new Map<string, number>()

  /** Returns all of `due`, with the first failures in front, or nothing if the message has to wait. */
  admit(due: ReadonlyArray<Incident>, now: number): ReadonlyArray<Incident> {
    const isFirst = ({ entry, phase }: Incident): boolean =>
      phase === "failed" && entry.isWarning !== true && now - (this.#sentAt.get(entry.key) ?? -Infinity) >= dayMs
    const { first = [], rest = [] } = Object.groupBy(due, (each) => isFirst(each) ? "first" : "rest")
    return this.#general.has(now) || (first.length > 0 && this.#reserve.has(now)) ? [...first, ...rest] : []
  }

  /** Records a delivered message. */
  spend(sent: ReadonlyArray<Incident>, now: number): void {
    const allowance = this.#general.has(now) ? this.#general : this.#reserve
    allowance.take(now)
    for (const { entry } of sent) Bounded.set(this.#sentAt, entry.key, now, maxSubjects)
  }
}

type Pacing = Pick<Quota, "admit" | "spend">

const unlimited: Pacing = { admit: (due) => due, spend: () => {} }

/** Returns a lookup by webhook URL. Only ntfy.sh has a daily quota: Slack, Discord and self-hosted ntfy have none. */
export const makeQuotas = (): (url: string) => Pacing => {
  const ntfy = new Quota()
  return (url) => new URL(url).hostname === "ntfy.sh" ? ntfy : unlimited
}
