/** Describes an upgrade for the CLI and the dashboard. PURE. */
import type * as Schemas from "./Schemas.ts"

type Upgrade = Pick<
  Schemas.Upgrade,
  | "from"
  | "to"
  | "phase"
  | "paused"
  | "share"
  | "shares"
  | "calls"
  | "deadline"
  | "verdict"
  | "nodes"
  | "leaving"
  | "settledAt"
  | "final"
>
type Action = typeof Schemas.ReleaseCommand.Type["action"]

export interface Choice {
  readonly action: Action
  readonly does: string
}

export const isRunning = ({ phase }: Pick<Upgrade, "phase">): boolean => phase !== "over"

const reasons: Readonly<Record<string, string>> = {
  judged: "it did as well as the former release",
  "by-hand": "a person decided it",
  errors: "calls failed clearly more often than on the former release",
  deadline: "the deadline had come",
  superseded: "another release took its place"
}

const counted = (count: number, name: string): string => `${count} ${name}${count === 1 ? "" : "s"}`

const failedOf = ({ nodes }: Upgrade) => nodes.filter(({ state }) => state === "failed")
const isReady = ({ state }: Upgrade["nodes"][number]): boolean => state === "ready" || state === "serving"

/** The verdict `errors` covers failed calls, nodes that did not start, and the rollback of a release that kept crashing. */
const reasonOf = (upgrade: Upgrade, { numbers, outcome, reason }: NonNullable<Upgrade["verdict"]>): string => {
  if (reason === "errors") {
    if (outcome === "promoted") return `${upgrade.from} kept crashing`
    const last = failedOf(upgrade).findLast(({ version }) => version === upgrade.to)
    if (numbers.next.errors === 0) {
      return last === undefined
        ? "its nodes did not start"
        : `${last.name} failed: ${last.detail ?? "it did not start"}`
    }
  }
  return reasons[reason] ?? reason
}

/** Summarizes the current state in one sentence. */
export const standing = (upgrade: Upgrade): string => {
  const { from, nodes, paused, phase, share, to, verdict } = upgrade
  const why = verdict === null ? "" : `, because ${reasonOf(upgrade, verdict)}`
  switch (phase) {
    case "growing":
      return nodes.some(isReady) ? `${to} has ${share}% of the calls` : `the first nodes of ${to} are starting`
    case "paused":
      return {
        "by-hand": `${to} keeps ${share}% of the calls: paused by a person`,
        "no-traffic": `${to} keeps ${share}% of the calls: too few came to judge it`,
        "cannot-roll-back": `${to} does badly, and no node of ${from} is there to return to`
      }[paused ?? "by-hand"]
    case "promoting":
      return `${to} replaces the nodes of ${from}${why}`
    case "returning":
      return `the nodes of ${to} leave, ${from} serves${why}`
    case "over":
      return verdict === null || verdict.outcome === "promoted"
        ? `${to} has replaced ${from}${verdict?.reason === "errors" ? why : ""}`
        : `${from} serves; ${to} was given up${why}`
  }
}

/** Describes what will happen next if no operator intervenes. `time` formats a timestamp. */
export const next = (upgrade: Upgrade, time: (iso: string) => string): string => {
  const { calls, deadline, from, leaving, paused, phase, share, shares, to, verdict } = upgrade
  const further = shares.find((one) => one > share)
  const more = further === undefined ? "all nodes" : `${further}% of the calls`
  switch (phase) {
    case "growing":
      return `${more} after ${calls} calls that go as well as on ${from}; back to ${from} at ${
        time(deadline)
      } otherwise`
    case "paused":
      return paused === "by-hand" ? `back to ${from} at ${time(deadline)}` : "nothing, until a person decides"
    case "promoting": {
      const failed = new Set(failedOf(upgrade).map(({ replaces }) => replaces)).size
      if (failed > 0) {
        return `${counted(failed, "node")} could not be replaced and ${failed === 1 ? "serves" : "serve"} on`
      }
      return leaving.length > 0
        ? `${leaving.join(", ")} ${leaving.length === 1 ? "leaves once its" : "leave once their"} calls are done`
        : "the remaining nodes, one by one"
    }
    case "returning":
      return `${from} has all calls once they are gone`
    case "over":
      if (verdict !== null && verdict.outcome !== "promoted") return `${to} is not tried again by itself`
      return upgrade.final ? "nothing, it is final" : `final after an hour; until then ${from} can be had back`
  }
}

/** Lists the available operator actions, most likely first. */
export const choices = (upgrade: Upgrade): ReadonlyArray<Choice> => {
  const { final, from, paused, phase, share, shares, to, verdict } = upgrade
  const further = shares.find((one) => one > share)
  const promote: Choice = {
    action: "promote",
    does: further === undefined ? `gives ${to} all nodes` : `gives ${to} ${further}% of the calls`
  }
  const abort: Choice = { action: "abort", does: `returns to ${from}` }
  switch (phase) {
    case "growing":
      return [promote, { action: "pause", does: "keeps the share as it is" }, abort]
    case "paused":
      return paused === "by-hand" ? [{ action: "resume", does: "continues" }, promote, abort] : [promote, abort]
    case "promoting":
      return failedOf(upgrade).length > 0 ? [{ action: "retry", does: "tries them again" }, abort] : [abort]
    case "returning":
      return []
    case "over":
      if (verdict !== null && verdict.outcome !== "promoted") return [{ action: "retry", does: `tries ${to} again` }]
      return final ? [] : [abort, { action: "finalize", does: `removes ${from}` }]
  }
}
