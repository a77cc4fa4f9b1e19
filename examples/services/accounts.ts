// Routes each account to one member, and keeps its balance in a map, so that no deposit is lost when the account moves.
import { Context, Effect, Layer, Option, Schema } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { PeerRpc, Roles, SharedMap } from "shoal"

class Balances extends Context.Service<Balances, SharedMap.SharedMap<number>>()("Balances") {}

const Deposits = RpcGroup.make(Rpc.make("Deposit", {
  payload: { account: Schema.String, amount: Schema.Int },
  success: Schema.Int,
  error: Schema.Union([SharedMap.InvalidEntry, SharedMap.NoMaster])
}))

// The handler keeps no balance between calls. Another member may have owned the account since the last one, or may still
// be running a call for it.
const handlers = Deposits.toLayer(Balances.useSync(({ transact }) => ({
  Deposit: ({ account, amount }) =>
    transact(account, (entry) => {
      const balance = Option.match(entry, { onNone: () => 0, onSome: ({ value }) => value }) + amount
      return [balance, SharedMap.set(balance)]
    })
})))

const make = Effect.map(PeerRpc.router("accounts", Deposits), ({ forKey }) => ({
  deposit: (account: string, amount: number) => forKey(account).Deposit({ account, amount })
}))

export class Accounts extends Context.Service<Accounts, Effect.Success<typeof make>>()("Accounts") {}

export const accounts = Layer.merge(Layer.effect(Accounts, make), PeerRpc.layerServer("accounts", Deposits)).pipe(
  Layer.provide(handlers),
  Layer.provide(SharedMap.layer(Balances, { schema: Schema.Int })),
  Layer.provide(Roles.layer)
)
