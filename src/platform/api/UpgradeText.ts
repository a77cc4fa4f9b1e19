/** Describes an upgrade for the CLI and the dashboard. PURE. */
import { pluralize } from "../../os/text/Phrase.ts"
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
  judged: "the new release performed as well as the previous release",
  "by-hand": "an operator requested it",
  errors: "its error rate was significantly higher than the previous release's",
  deadline: "the deadline passed",
  superseded: "another upgrade superseded it"
}

const failedNodes = ({ nodes }: Upgrade) => nodes.filter(({ state }) => state === "failed")
const isReady = ({ state }: Upgrade["nodes"][number]): boolean => state === "ready" || state === "serving"

/** Explains why an upgrade was promoted or rolled back. The reason `errors` can mean that calls failed, that new nodes
 * did not start, or that a release kept crashing and was rolled back. */
const reasonOf = (upgrade: Upgrade, { numbers, outcome, reason }: NonNullable<Upgrade["verdict"]>): string => {
  if (reason === "errors") {
    if (outcome === "promoted") return `${upgrade.from} kept crashing`
    const last = failedNodes(upgrade).findLast(({ version }) => version === upgrade.to)
    if (numbers.next.errors === 0) {
      return last === undefined
        ? "the new nodes did not start"
        : `${last.name} failed: ${last.detail ?? "it did not start"}`
    }
  }
  return reasons[reason] ?? reason
}

/** Summarizes the current state in one sentence. */
export const describeState = (upgrade: Upgrade): string => {
  const { from, nodes, paused, phase, share, to, verdict } = upgrade
  const why = verdict === null ? "" : `, because ${reasonOf(upgrade, verdict)}`
  switch (phase) {
    case "growing":
      return nodes.some(isReady) ? `${to} receives ${share}% of calls` : `the first ${to} nodes are starting`
    case "paused":
      return {
        "by-hand": `${to} is held at ${share}% of calls: paused by an operator`,
        "no-traffic": `${to} is held at ${share}% of calls: not enough traffic to evaluate the release`,
        "cannot-roll-back": `${to} is failing, and there is no ${from} node to roll back to`
      }[paused ?? "by-hand"]
    case "promoting":
      return `${to} is replacing ${from}${why}`
    case "returning":
      return `rolling back from ${to} to ${from}${why}`
    case "over":
      return verdict === null || verdict.outcome === "promoted"
        ? `${to} has replaced ${from}${verdict?.reason === "errors" ? why : ""}`
        : `${from} is serving; ${to} was rolled back${why}`
  }
}

/** Describes what will happen next if no operator intervenes. `time` formats a timestamp. */
export const describeNext = (upgrade: Upgrade, time: (iso: string) => string): string => {
  const { calls, deadline, from, leaving, paused, phase, share, shares, to, verdict } = upgrade
  const nextShare = shares.find((one) => one > share)
  const more = nextShare === undefined ? "all nodes" : `${nextShare}% of calls`
  switch (phase) {
    case "growing":
      return `advance to ${more} after ${calls} healthy calls; roll back to ${from} at ${time(deadline)} otherwise`
    case "paused":
      return paused === "by-hand"
        ? `roll back to ${from} at ${time(deadline)}`
        : "waiting for an operator to promote or abort the upgrade"
    case "promoting": {
      const failed = new Set(failedNodes(upgrade).map(({ replaces }) => replaces)).size
      if (failed > 0) {
        return `${pluralize(failed, "node")} could not be replaced and ${failed === 1 ? "is" : "are"} still serving`
      }
      return leaving.length > 0
        ? `${leaving.join(", ")} ${leaving.length === 1 ? "leaves once its" : "leave once their"} calls finish`
        : "replace the remaining nodes one at a time"
    }
    case "returning":
      return `${from} will receive all calls once the new nodes have left the cluster`
    case "over":
      if (verdict !== null && verdict.outcome !== "promoted") return `${to} will not be retried automatically`
      return upgrade.final
        ? "none; the upgrade is finalized"
        : `finalize the upgrade after an hour; until then you can roll back to ${from}`
  }
}

/** Lists the actions available to the operator, starting with the most likely choice. */
export const choices = (upgrade: Upgrade): ReadonlyArray<Choice> => {
  const { final, from, paused, phase, share, shares, to, verdict } = upgrade
  const nextShare = shares.find((one) => one > share)
  const promote: Choice = {
    action: "promote",
    does: nextShare === undefined ? `upgrades all nodes to ${to}` : `sends ${nextShare}% of calls to ${to}`
  }
  const abort: Choice = { action: "abort", does: `rolls back to ${from}` }
  switch (phase) {
    case "growing":
      return [promote, { action: "pause", does: "pauses the upgrade at the current traffic split" }, abort]
    case "paused":
      return paused === "by-hand"
        ? [{ action: "resume", does: "resumes the upgrade" }, promote, abort]
        : [promote, abort]
    case "promoting":
      return failedNodes(upgrade).length > 0
        ? [{ action: "retry", does: "retries the failed node replacements" }, abort]
        : [abort]
    case "returning":
      return []
    case "over":
      if (verdict !== null && verdict.outcome !== "promoted") return [{ action: "retry", does: `tries ${to} again` }]
      return final ? [] : [abort, { action: "finalize", does: `removes ${from}` }]
  }
}
