/** The dashboard's shared state. Call `changed` after modifying it; changes are batched into one render per frame.
 *
 * Invariants: M5 (all lists are bounded, so the page can stay open indefinitely). */
import type * as Endpoints from "../api/Endpoints.ts"
import type * as Schemas from "../api/Schemas.ts"
import type { Volume } from "../api/VolumeSchemas.ts"
import type * as CertificateSchemas from "../certificates/CertificateSchemas.ts"
import type { Checkup } from "./Text.ts"

export interface Cluster {
  readonly status: Schemas.Status
  readonly members: ReadonlyArray<Schemas.Member>
  readonly functions: ReadonlyArray<Schemas.Listed>
  /** Undefined if upgrades are disabled on the node. */
  readonly release: Schemas.ReleaseStatus | undefined
  /** The cursor for the next page of functions. */
  readonly next: string | null
  /** When this snapshot was fetched, from `performance.now()`. */
  readonly at: number
}

/** More about the selected function. A string is the reason why a list could not be loaded. */
export interface Details {
  readonly certificates: ReadonlyArray<CertificateSchemas.Listed>
  readonly volumes: ReadonlyArray<Volume> | string
  /** The latest requests that ended with a server error, newest first. */
  readonly failures: ReadonlyArray<Endpoints.Line<"GET /system/logs">> | string
}

export interface Notice {
  readonly id: number
  readonly kind: "busy" | "good" | "bad"
  readonly title: string
  readonly lines: ReadonlyArray<string>
}

export type Tab = "call" | "log" | "versions" | "load"

export const state = {
  /** Stays `locked` until the user enters a token. */
  phase: "locked" as "locked" | "opening" | "open",
  /** The login error, if any. */
  refusal: undefined as string | undefined,
  cluster: undefined as Cluster | undefined,
  /** The error from the latest poll, if it failed. */
  trouble: undefined as string | undefined,
  checkup: "pending" as Checkup,
  /** The name of the selected function. */
  chosen: undefined as string | undefined,
  tab: "call" as Tab,
  described: undefined as Schemas.Described | undefined,
  details: undefined as Details | undefined,
  /** The prefix entered in the search box. */
  from: "",
  /** Whether a file is being dragged over the page. */
  isDropping: false,
  notices: [] as ReadonlyArray<Notice>
}

/** Recent calls per second for each function, oldest first. */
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
  // Browsers suspend animation frames in hidden tabs, which avoids needless rendering.
  requestAnimationFrame(() => {
    isDue = false
    draw()
  })
}
