// cluster.ts: wraps Shoal in plain async functions
import { Context, Effect, Layer, ManagedRuntime } from "effect"
import { Leader, Membership, NodeMember } from "shoal"

class Election extends Context.Service<Election, Leader.Campaign>()("Election") {}

const runtime = Layer.effect(Election, Leader.Leader.use(({ campaign }) => campaign("web"))).pipe(
  Layer.provide(Leader.layer()),
  Layer.provideMerge(NodeMember.layerFromEnv),
  ManagedRuntime.make
)
const [membership, election] = await runtime.runPromise(Effect.all([Membership.Membership, Election]))
  .catch((error: Error) => {
    console.error(error.message)
    return process.exit(1)
  })

export const members = async () => {
  const all = await runtime.runPromise(membership.members)
  return all.filter(({ status }) => status === "alive").map(({ id }) => id)
}

export const isLeader = async () => (await runtime.runPromise(election.current)).term !== undefined

export const leave = () => runtime.dispose()
