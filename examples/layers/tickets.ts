// tickets.ts: issues ticket numbers in order, from whichever member is master
import { Context, Effect, Layer, Schema } from "effect"
import { Handover, Mailbox, Roles } from "shoal"

// Handover: the master owns the last number, and passes it to its successor.
export class Last extends Context.Service<Last, Handover.State<number>>()("Last") {}
const last = Handover.layerState(Last, { schema: Schema.Int, initial: 0 })

// Mailbox: one consumer serves the requests in order, and a full queue rejects new ones.
type Request = Mailbox.Reply<number, Handover.InDoubt | Handover.NotMaster>
export class Desk extends Context.Service<Desk, Mailbox.Mailbox<Request>>()("Desk") {}
export const serve = Effect.map(
  Last,
  ({ modify }) => (reply: Request) => Effect.map(Effect.exit(modify((n) => [n + 1, n + 1])), reply)
)
const desk = Mailbox.layer(Desk, serve, { capacity: 100, overflow: "reject", askTimeout: "30 seconds" })

export const nextTicket = Desk.use(({ ask }) => ask((reply: Request) => reply))

// Election: `Roles.layer` needs only the protocol, from `NodeMember.layer` or `TestCluster`.
export const tickets = desk.pipe(Layer.provide(last), Layer.provideMerge(Roles.layer))
