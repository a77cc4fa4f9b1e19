// desk.ts: whichever member is master issues a ticket every second
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { Handover, Mailbox, NodeMember, Roles } from "shoal"

class Last extends Context.Service<Last, Handover.State<number>>()("Last") {}
class Desk extends Context.Service<Desk, Mailbox.Mailbox<string>>()("Desk") {}

const serve = Effect.map(Last, ({ modify }) => (customer: string) =>
  modify((last) => [last + 1, last + 1]).pipe(
    Effect.flatMap((ticket) => Console.log(`ticket ${ticket} for ${customer}`)),
    Effect.catchTag(["NotMaster", "InDoubt"], () => Effect.void)
  ))

const desk = Mailbox.layer(Desk, serve, { capacity: 100 }).pipe( // mailbox: serves requests in order
  Layer.provide(Handover.layerState(Last, { schema: Schema.Int, initial: 0 })), // handover: state follows the master
  Layer.provide(Roles.layer), // election: a master, replicas and workers
  Layer.provide(NodeMember.layerFromEnv) // protocol: SWIM over UDP and TCP
)

const customers = Desk.use(({ tell }) => tell("Ada")).pipe(Effect.repeat(Schedule.spaced("1 second")))

customers.pipe(Effect.provide(desk), NodeRuntime.runMain)
