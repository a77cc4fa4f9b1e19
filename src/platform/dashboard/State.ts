/** The dashboard's shared state. Call `changed` after modifying it; changes are batched into one render per frame.
 *
 * Invariants: M5 (all lists are bounded, so the page can stay open indefinitely). */
import type * as ActivityOrder from "../api/ActivityOrder.ts"
import type * as ActivitySchemas from "../api/ActivitySchemas.ts"
import type * as Endpoints from "../api/Endpoints.ts"
import type * as Schemas from "../api/Schemas.ts"
import type { Volume } from "../api/VolumeSchemas.ts"
import type * as CertificateSchemas from "../certificates/CertificateSchemas.ts"
import type { Checkup } from "./Text.ts"

export interface Cluster {
  readonly status: Schemas.Status
  readonly members: ReadonlyArray<Schemas.Member>
  readonly ranking: Schemas.Ranking
  /** Undefined if upgrades are disabled on the node. */
  readonly release: Schemas.ReleaseStatus | undefined
}

/** More about the selected function. A string is the reason why a list could not be loaded. */
export interface Details {
  readonly certificates: ReadonlyArray<CertificateSchemas.Listed>
  readonly volumes: ReadonlyArray<Volume> | string
  /** The latest requests that ended with a server error, newest first. */
  readonly failures: ReadonlyArray<Endpoints.Line<"GET /system/logs">> | string
  /** The latest error in the function's log of the last hour. */
  readonly errors: Details["failures"]
}

export interface Notice {
  readonly id: number
  readonly kind: "busy" | "good" | "bad" | "question"
  readonly title: string
  readonly lines: ReadonlyArray<string>
  /** A question's label for yes, and its callback. */
  readonly choice?: { readonly label: string; readonly answer: (isYes: boolean) => void }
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
  history: undefined as ActivitySchemas.History | undefined,
  /** The part of the function list to show. `filter` is the text in the search box. */
  query: { filter: "", sort: "health" as ActivityOrder.Key, offset: 0 },
  /** Whether a file is being dragged over the page. */
  isDropping: false,
  notices: [] as ReadonlyArray<Notice>
}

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
