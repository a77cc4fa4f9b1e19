/** Decides when a restarting node stops accepting connections. New visitors wait from then until its work has finished
 * and the next process is ready, so the node looks for a moment without slow work. PURE. */

/** How long a client has to send its request, once the node has stopped accepting connections. */
export const requestMs = 1000
/** The assumed duration of work that has no precedent. */
const unknownMs = 1000
/** An event stream that is no older than this may be a response that is about to end. */
export const shortStreamMs = 10_000
/** A busy node is never idle, so the acceptable delay grows by this much for each millisecond of the search. */
const tolerance = 0.1

export type Work =
  /** `typicalMs` is the recent duration of its function's calls. */
  | { readonly _tag: "Call"; readonly ageMs: number; readonly typicalMs: number | undefined }
  /** An event stream or a WebSocket, which the restart closes. */
  | { readonly _tag: "Subscription"; readonly ageMs: number }
  /** A response that involves no function, such as a file or a deploy, or whose function has finished. */
  | { readonly _tag: "Transfer"; readonly ageMs: number }
  /** A connection on which a request may be about to arrive. */
  | { readonly _tag: "Idle" }

/** Estimates the remaining time. Work that has taken long is expected to take as long again. */
const expectedMs = (work: Work): number => {
  switch (work._tag) {
    case "Call":
      return Math.max(work.ageMs, work.typicalMs ?? unknownMs)
    case "Subscription":
      return work.ageMs <= shortStreamMs ? unknownMs : 0
    case "Transfer":
      return Math.max(work.ageMs, unknownMs)
    case "Idle":
      return requestMs
  }
}

export const isQuiet = (work: ReadonlyArray<Work>, searchedMs: number): boolean =>
  work.every((each) => expectedMs(each) < tolerance * searchedMs)
