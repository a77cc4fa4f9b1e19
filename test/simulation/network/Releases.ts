/** Runs members of different releases on one simulated network. A `TestCluster` provides its own release's membership, so
 * each machine leaves that member alone and starts another on a second port. */
import { Effect, Layer } from "effect"
import * as Shoal from "../../../src/index.ts"
import * as Previous from "../replicated/Previous.ts"

export type Release = typeof Shoal

export const current: Release = Shoal

export const port = 7000

const loaded = new Map<string, Promise<Release>>()

export const load = (version: string): Promise<Release> => {
  const release = loaded.get(version) ?? Previous.load<Release>(version)
  loaded.set(version, release)
  return release
}

export const member = (
  { Membership }: Release,
  ip: string,
  options: Omit<Shoal.MembershipConfig.Options, "bind">
): Layer.Layer<Shoal.Membership.Membership, never, Shoal.Transport.Transport> => {
  const leaveOnClose = Membership.Membership.use(({ leave }) => Effect.addFinalizer(() => leave))
  const membership = Layer.orDie(Membership.layer({ ...options, bind: `${ip}:${port}` }))
  return Layer.provideMerge(Layer.effectDiscard(leaveOnClose), membership)
}
