/** The upgrades that a stopped cluster of an earlier release has stored. */
import { describe, expect, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as CanaryAnalysis from "../../../src/platform/rollout/CanaryAnalysis.ts"
import * as Directory from "../../../src/platform/stored/Directory.ts"
import * as Commands from "../../../src/platform/upgrade/Commands.ts"
import * as UpgradeRecord from "../../../src/platform/upgrade/UpgradeRecord.ts"
import { releaseOf } from "../upgrade/ReleaseCluster.ts"

const { kind } = UpgradeRecord

const contextOf = (running: string): Commands.CommandContext => ({
  at: 1,
  master: "a",
  plan: { shares: [1000], holdMs: 2000, calls: 10, byHand: false, deadlineMs: 600_000 },
  running,
  size: 3,
  numbers: CanaryAnalysis.none,
  canReturn: true
})

/** The text of an upgrade that is undecided, or has ended. */
const stored = (from: string, to: string, outcome?: "promoted" | "returned"): string => {
  const begun = Commands.begin(UpgradeRecord.empty, releaseOf(to), contextOf(from))
  const { upgrade = expect.unreachable() } = begun
  if (outcome === undefined) return kind.encode(begun)

  const verdict = { outcome, reason: "errors", at: 2, numbers: CanaryAnalysis.none } as const
  const ended = { ...begun, upgrade: { ...upgrade, release: { ...upgrade.release, phase: "over" as const, verdict } } }
  return kind.encode(outcome === "returned" ? Commands.markFailed(ended, upgrade.program, 2, "declined") : ended)
}

const read = (text: string) => Option.getOrThrow(kind.decode(text))

describe("the catalog's record", () => {
  it.each(
    [
      ["0.10.0", "0.12.0", "returned"],
      ["0.10.0", "0.12.0", undefined],
      ["0.9.0", "0.10.0", "promoted"],
      ["0.10.0", "0.11.0", "returned"]
    ] as const
  )("forgets an upgrade from %s to %s (%s), which would keep the nodes on an old release", (...upgrade) => {
    const [from, to, outcome] = upgrade
    const text = stored(from, to, outcome)
    expect(read(text)).toEqual(UpgradeRecord.empty)

    const next = kind.encode(Commands.begin(read(text), releaseOf("0.13.0"), contextOf("0.12.0")))
    expect([kind.merge(text, next), kind.merge(next, text)]).toEqual([next, next])
  })

  it("cannot roll back to an old release", () => {
    const record = read(stored("0.10.0", "0.11.0", "promoted"))
    expect(record.upgrade?.final).toBe(true)
    expect(Result.isFailure(Commands.applyCommand(record, { _tag: "abort" }, contextOf("0.12.0")))).toBe(true)
  })

  it("cannot move to an old release", () => {
    const offered = { ...UpgradeRecord.empty, found: releaseOf("0.10.0") }
    expect(Commands.applyCommand(offered, { _tag: "apply", version: "0.10.0" }, contextOf("0.12.0")))
      .toMatchObject({ failure: { detail: expect.stringContaining("0.11.0") } })
  })

  it.each([["0.11.0", "restore a backup"], ["0.12.0", undefined]])(
    "decides on a downgrade to %s",
    (version, refusal) => {
      const offered = { ...UpgradeRecord.empty, found: releaseOf(version) }
      expect(Commands.applyCommand(offered, { _tag: "apply", version }, contextOf("0.12.1"))).toMatchObject(
        refusal === undefined
          ? { success: { upgrade: { program: { version } } } }
          : { failure: { detail: expect.stringContaining(refusal) } }
      )
    }
  )

  it("can roll back to 0.11.0", () => {
    const record = read(stored("0.11.0", "0.12.0", "promoted"))
    expect(Commands.applyCommand(record, { _tag: "abort" }, contextOf("0.12.0")))
      .toMatchObject({ success: { upgrade: { program: { version: "0.11.0" } } } })
  })

  it("leaves the choice between two forgotten upgrades to their stamps", () => {
    expect(kind.merge(stored("0.9.0", "0.10.0"), stored("0.10.0", "0.12.0"))).toBeUndefined()
  })
})

describe("a node's active release", () => {
  it("has no old fallback, and no crash that an old release reported", () => {
    expect(Directory.closeUpgrade({ version: "0.11.0", fallback: { version: "0.10.0" } })).toEqual({
      version: "0.11.0"
    })
    expect(Directory.closeUpgrade({ version: "0.9.0", crashed: "0.10.0" })).toEqual({ version: "0.9.0" })
  })

  it("can fall back to 0.11.0", () => {
    const served = { version: "0.12.0", fallback: { version: "0.11.0" } }
    expect(Directory.closeUpgrade(served)).toEqual(served)
  })
})
