/** Runs a scenario in virtual time. The same scenario always produces the same run. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { SimNet } from "../../src/testing/SimNet.ts"
import { World } from "../../src/testing/World.ts"
import { ReleaseSource } from "../../src/upgrade/ReleaseSource.ts"
import { programOf } from "../upgrade/ReleaseCluster.ts"
import type { Driver } from "./Driver.ts"
import type { Scenario } from "./Scenario.ts"
import { addressesOf, type Environment, SimMachine } from "./SimMachine.ts"

const sourceOf = (versions: ReadonlyArray<string>): ReleaseSource["Service"] => {
  const lookUp = (find: () => string | undefined) =>
    Effect.sync(() => Option.map(Option.fromUndefinedOr(find()), programOf))
  return ReleaseSource.of({
    name: "releases",
    pauseMs: () => 2000,
    newest: (running) => lookUp(() => versions.slice(versions.indexOf(running) + 1).at(-1)),
    find: (wanted) => lookUp(() => versions.find((version) => version === wanted)),
    install: (program) => Effect.succeed({ program, entry: "shoal.js" }),
    keep: () => Effect.void
  })
}

export const make = ({ infrastructure, seed }: Scenario): Driver => {
  const world = new World({ seed, mostEvents: 100_000 })
  const net = new SimNet(world, { latency: [0.2, 3] })
  const versions: Array<string> = []
  const brokenVersions = new Set<string>()
  const environment: Environment = { net, infrastructure, brokenVersions, source: sourceOf(versions), log: [] }
  const machines = new Map<number, SimMachine>()
  return {
    provision: async (machine, image) => void machines.set(machine, new SimMachine(machine, image, environment)),
    start: (machine, peers) => machines.get(machine)?.start(peers),
    stop: (machine) => machines.get(machine)?.stop(),
    crash: (machine) => machines.get(machine)?.crash(),
    isRunning: (machine) => machines.get(machine)?.isRunning === true,
    isolate: (isolated) => {
      const rest = [...machines.keys()].filter((machine) => !isolated.includes(machine))
      net.heal()
      net.partition(isolated.flatMap(addressesOf), rest.flatMap(addressesOf))
    },
    publish: async (version, isBroken) => {
      versions.push(version)
      if (isBroken) brokenVersions.add(version)
    },
    request: async (machine, request) => {
      const fiber = machines.get(machine)?.request(request)
      const exit = fiber && world.join(fiber)
      if (exit === undefined) return { status: 0, body: "no response" }
      return Exit.isSuccess(exit) ? exit.value : { status: 500, body: String(exit.cause) }
    },
    hasBundle: async (machine, digest) => machines.get(machine)?.hasBundle(digest) === true,
    now: () => world.now,
    sleep: async (millis) => world.runFor(millis),
    logs: () => environment.log.join("\n"),
    close: async () => machines.forEach((machine) => machine.crash())
  }
}
