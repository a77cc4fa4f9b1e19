/** What the page knows, in one place. Whoever changes it says so with `changed`, and the page is drawn once for all changes.
 *
 * Invariants: M5 (histories and lists have a bound, so that a page may stay open). */
import type * as Schemas from "../admin/Schemas.ts"

export interface Cluster {
  readonly status: Schemas.Status
  readonly members: ReadonlyArray<Schemas.Member>
  readonly functions: ReadonlyArray<Schemas.Listed>
  /** undefined where the node takes no part in releases of Shoal */
  readonly release: Schemas.ReleaseStatus | undefined
  /** the cursor of the next functions */
  readonly next: string | null
  /** when it was asked for */
  readonly at: number
}

export interface Notice {
  readonly id: number
  readonly kind: "busy" | "good" | "bad"
  readonly title: string
  readonly lines: ReadonlyArray<string>
}

export type Tab = "call" | "log" | "versions"

export const state = {
  /** `locked`: no token yet. */
  phase: "locked" as "locked" | "opening" | "open",
  /** why the token was not taken */
  refusal: undefined as string | undefined,
  cluster: undefined as Cluster | undefined,
  /** why there is nothing newer */
  trouble: undefined as string | undefined,
  /** the function that is looked at */
  chosen: undefined as string | undefined,
  tab: "call" as Tab,
  described: undefined as Schemas.Described | undefined,
  /** functions from this name on */
  from: "",
  /** a file is held above the page */
  isDropping: false,
  notices: [] as ReadonlyArray<Notice>
}

/** Calls a second of each function, the newest last. */
export const rates = new Map<string, Array<number>>()
export const maxRates = 30

let draw = (): void => {}
let isDue = false

export const onChanged = (listener: () => void): void => {
  draw = listener
}

export const changed = (): void => {
  if (isDue) return
  isDue = true
  // a hidden page has no frames, and needs none
  requestAnimationFrame(() => {
    isDue = false
    draw()
  })
}
