import { Layer, Schema } from "effect"
import { Handover, Mailbox, NodeMember, Roles } from "shoal"
import { Desk, Last, serve } from "./tickets.ts"

export const desk = Mailbox.layer(Desk, serve, { capacity: 100 }).pipe( // mailbox: serves requests in order
  Layer.provide(Handover.layerState(Last, { schema: Schema.Int, initial: 0 })), // handover: state follows the master
  Layer.provide(Roles.layer), // election: a master, replicas and workers
  Layer.provide(NodeMember.layerFromEnv) // protocol: SWIM over UDP and TCP
)
