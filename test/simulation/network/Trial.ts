/** A simulated cluster whose members share a map, with a record of their logs and losses. */
import { Context, Effect, Layer, Logger, Schema, type Scope } from "effect"
import { TestClock } from "effect/testing"
import type { Handover, MembershipConfig } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"
import * as Releases from "./Releases.ts"

export class Prices extends Context.Service<Prices, Handover.SharedMap<number>>()("Prices") {}

export type Member = TestCluster.TestMember<Prices>

export interface Run {
  readonly seed: number
  readonly releaseOf: (name: string) => Releases.Release
  readonly verbose?: boolean | undefined
}

export type Property =
  | "joins"
  | "ranks"
  | "fences"
  | "accurate"
  | "calls"
  | "waits"
  | "resets"
  | "explains"
  | "delivers"

export type Check = (property: Property, holds: boolean, violation: string) => void

export type Condition = (run: Run, check: Check) => Effect.Effect<void, Error, Scope.Scope>

export interface Options {
  readonly membership?: Partial<MembershipConfig.Options>
  readonly startEmptyAfter?: number | undefined
  /** The one-letter names of the members that run without `askFirst`. */
  readonly believers?: string
  /** Runs only the membership. */
  readonly isBare?: boolean
  /** Leaves the addresses of the seed's name to the caller. */
  readonly isUnlisted?: boolean
}

export interface Trial {
  readonly cluster: TestCluster.TestCluster<Prices, never>
  readonly losses: ReadonlyArray<Handover.Loss["reason"]>
  /** The lines of a member's log that contain all of `texts`. */
  readonly logged: (member: Member, ...texts: ReadonlyArray<string>) => ReadonlyArray<string>
  /** Starts a member, and adds its address to the seed's name. */
  readonly start: (name: string) => Effect.Effect<Member>
  /** Starts one member per second. */
  readonly startAll: (names: Iterable<string>) => Effect.Effect<ReadonlyArray<Member>>
}

export const seedName = "pods.test"
export const rpcPort = 7001

export const make = Effect.fnUntraced(function*(
  { releaseOf, seed, verbose }: Run,
  { believers = "", isBare, isUnlisted, membership, startEmptyAfter }: Options = {}
): Effect.fn.Return<Trial, never, Scope.Scope> {
  const lines: Array<{ readonly name: string; readonly line: string }> = []
  const losses: Array<Handover.Loss["reason"]> = []
  const onLoss = ({ reason }: Handover.Loss) => Effect.sync(() => void losses.push(reason))

  const layer = ({ ip, name }: TestCluster.Self): Layer.Layer<Prices, never, TestCluster.Services> => {
    const { names } = cluster.net
    if (isUnlisted !== true) names.set(seedName, [...new Set(names.get(seedName)).add(ip)])

    const release = releaseOf(name)
    const logger = Logger.map(Logger.formatLogFmt, (line) => {
      lines.push({ name, line })
      if (verbose === true) console.log(name, line)
    })
    const options = { schema: Schema.Finite, prefer: "availability", onLoss, startEmptyAfter } as const
    const roles = Layer.orDie(release.Roles.layerWith({ bind: `${ip}:${rpcPort}` }))
    const map = isBare === true
      ? Layer.mock(Prices, {})
      : Layer.provide(release.Handover.layerMap(Prices, options), roles)
    const join = [`${seedName}:${Releases.port}`]
    const member = Releases.member(release, ip, {
      name,
      join,
      params: { askFirst: !believers.includes(name) },
      ...membership
    })
    return Layer.provide(Layer.provideMerge(map, member), Logger.layer([logger]))
  }

  yield* TestClock.setTime(Date.UTC(2030, 0))
  const cluster: Trial["cluster"] = yield* Effect.provide(
    TestCluster.make({ seed, seeds: [], layer }),
    Logger.layer([])
  )
  const start: Trial["start"] = (name) => Effect.orDie(cluster.start(name))
  return {
    cluster,
    losses,
    start,
    startAll: (names) => Effect.forEach([...names], (name) => Effect.tap(start(name), TestClock.adjust("1 second"))),
    logged: (member, ...texts) =>
      lines.filter(({ line, name }) => name === member.name && texts.every((text) => line.includes(text)))
        .map(({ line }) => line)
  }
})
