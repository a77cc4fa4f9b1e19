/** Shoal's public API: membership, leader election and RPC as Effect services, and the function platform built on
 * them. */

// Membership

/** Runs a cluster member on Node.js sockets. Most programs start here. */
export * as NodeMember from "./library/member/NodeMember.ts"
/** The options of `Membership.layer`. */
export * as MembershipConfig from "./library/membership/Config.ts"
/** Typed member identities, with a rule for name conflicts. */
export * as Identity from "./library/membership/Identity.ts"
/** The service that lists members and reports their changes. */
export * as Membership from "./library/membership/Membership.ts"
/** Typed member tags. */
export * as Tags from "./library/peers/Tags.ts"
/** A member's identity, address and status. */
export * as Member from "./library/swim/Member.ts"

// Messaging

/** A bounded mailbox with a supervised consumer. */
export * as Mailbox from "./library/actor/Mailbox.ts"
/** Typed queries that collect a response from each member. */
export * as Query from "./library/events/Query.ts"
/** Typed events that reach every member once. */
export * as UserEvent from "./library/events/UserEvent.ts"
/** Typed messages, delivered by gossip. */
export * as Broadcast from "./library/membership/Broadcast.ts"
/** A value that each member publishes to the others. */
export * as MemberState from "./library/peers/MemberState.ts"
/** RPC between members, with discovery, load balancing and failover. */
export * as PeerRpc from "./library/peers/PeerRpc.ts"

// Election and handover

/** The cluster view, and calls to the master. */
export * as ClusterManager from "./library/cluster/ClusterManager.ts"
/** One member's term as master. */
export * as Reign from "./library/cluster/election/Reign.ts"
/** Transfers the master role, and replicates maps and values. */
export * as Handover from "./library/cluster/Handover.ts"
/** Runs work on one elected member. */
export * as Leader from "./library/cluster/Leader.ts"
/** Scheduled jobs that survive failover. */
export * as LeaderCron from "./library/cluster/LeaderCron.ts"
/** Elects a master, and sorts the other members into replicas and workers. */
export * as Roles from "./library/cluster/Roles.ts"
/** A replicated in-memory map with lifetimes and atomic updates. */
export * as SharedMap from "./library/cluster/SharedMap.ts"
/** A snapshot of the members and their roles. */
export * as ClusterView from "./library/cluster/state/ClusterView.ts"
/** Durable storage for epochs and keys. */
export * as Store from "./library/cluster/Store.ts"
/** Effect's `KeyValueStore`, `Persistence` and `RateLimiter` stores on a replicated map. */
export * as SharedStores from "./library/stores/SharedStores.ts"

// Functions

/** Runs a function node inside your program. */
export * as Node from "./node/Node.ts"
/** The admin API and its typed client. */
export * as AdminApi from "./platform/api/AdminApi.ts"
/** The replicated catalog of deployed functions. */
export * as Catalog from "./platform/catalog/PublicCatalog.ts"
/** A node's configuration. */
export * as NodeConfig from "./platform/config/NodeConfig.ts"
/** Typed background jobs. */
export * as Job from "./sdk/effect/Job.ts"
/** Typed values and counters in the key-value store. */
export * as KvNamespace from "./sdk/effect/KvNamespace.ts"
/** Effect's `SqlClient` on a function's SQL database. */
export * as SqlDatabase from "./sdk/effect/SqlDatabase.ts"
/** Runs a layer as a function, and calls functions with a typed client. */
export * as Functions from "./sdk/Functions.ts"
/** The types of a plain handler. */
export * as Handler from "./sdk/Handler.ts"
/** Effect's `KeyValueStore` on a function's key-value binding. */
export * as KvStore from "./sdk/kv/KvStore.ts"
/** An immutable function version. */
export * as Manifest from "./contract/Manifest.ts"

// Advanced: the protocol

/** A scheduler that keeps gossip responsive beside busy fibers. */
export * as FairScheduler from "./library/actor/FairScheduler.ts"
/** `Transport` on UDP and TCP sockets. */
export * as NodeTransport from "./library/member/NodeTransport.ts"
/** The network that a member runs on. */
export * as Transport from "./library/membership/Transport.ts"
/** The protocol's messages. */
export * as Message from "./library/swim/Message.ts"
/** Protocol settings and presets. */
export * as Params from "./library/swim/Params.ts"
/** The membership protocol as a pure state machine. */
export * as Swim from "./library/swim/Swim.ts"
/** Encodes one message. */
export * as Codec from "./library/wire/Codec.ts"
/** The datagram format. */
export * as Packet from "./library/wire/Packet.ts"
