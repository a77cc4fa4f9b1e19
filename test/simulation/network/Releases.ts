/** Runs members of different releases on one simulated network. A `TestCluster` provides its own release's membership, so
 * each machine leaves that member alone and starts another on a second port. */
import { Effect, Layer } from "effect"
import * as Shoal from "../../../src/index.ts"
import type { Step } from "../../../src/testing/simulator/Simulation.ts"
import * as Previous from "../replicated/Previous.ts"
import * as FlatState from "./FlatState.ts"

export type Release = typeof Shoal & { readonly release?: string }

export const current: Release = Shoal

export const port = 7000

const loaded = new Map<string, Promise<Release>>()

export const load = (version: string): Promise<Release> => {
  const release = loaded.get(version) ?? Previous.load<Release>(version)
  loaded.set(version, release)
  return release
}

/** A release's state machine, which runs on today's state. It must be 0.9.0 or later. */
export const stepOf = ({ release, Swim }: Release): Step =>
  release === "0.9.0" ? (swim, input, out) => Swim.step(FlatState.of(swim), input, out) : Swim.step

export const member = (
  { Membership }: Release,
  ip: string,
  options: Omit<Shoal.MembershipConfig.Options, "bind">
): Layer.Layer<Shoal.Membership.Membership, never, Shoal.Transport.Transport> => {
  const leaveOnClose = Membership.Membership.use(({ leave }) => Effect.addFinalizer(() => leave))
  const membership = Layer.orDie(Membership.layer({ ...options, bind: `${ip}:${port}` }))
  return Layer.provideMerge(Layer.effectDiscard(leaveOnClose), membership)
}
