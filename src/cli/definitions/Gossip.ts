/** Flags and help for events, queries, tags and joins, which work against both nodes and agents. */
import { Argument, Command, optionalArgument, text, texts, toggle } from "../parser/Cli.ts"
import { client, onNode, runClient } from "./Shared.ts"

const load = () => import("../commands/Gossip.ts")

const message = {
  name: Argument.String("name").pipe(Argument.withDescription("Name of the event or query")),
  payload: optionalArgument("payload", "Payload passed to handlers on stdin"),
  jsonPayload: toggle("json-payload", "Send the payload as a JSON value instead of a string")
}

export const event = Command.make(
  "event",
  { ...message, ...client },
  (flags) => runClient(flags, load, (_) => _.event(flags))
).pipe(
  Command.withDescription("Send an event to every member"),
  Command.withExamples([{ command: "shoal event deploy v2" }])
)

export const query = Command.make("query", {
  ...message,
  tag: texts({ flag: "tag", metavar: "KEY=VALUE", description: "Query only members with this tag; repeatable" }),
  node: texts({ flag: "node", metavar: "NAME", description: "Query only this member; repeatable" }),
  timeout: text({ flag: "timeout", metavar: "DURATION", description: "How long to wait for responses", default: "5s" }),
  ...client
}, (flags) => runClient(flags, load, (_) => _.query(flags))).pipe(
  Command.withDescription("Run a query handler on every member and print the responses"),
  Command.withExamples([{ command: "shoal query load --tag role=web" }])
)

export const tags = Command.make("tags", {
  set: Argument.String("tag").pipe(Argument.variadic(), Argument.withDescription("Tags to set, as KEY=VALUE")),
  delete: texts({ flag: "delete", metavar: "KEY", description: "Tag to delete; repeatable" }),
  onNode,
  ...client
}, (flags) => runClient(flags, load, (_) => _.tags(flags))).pipe(
  Command.withDescription("Show or change the tags of a running member"),
  Command.withExamples([{ command: "shoal tags role=web --delete canary" }])
)

export const join = Command.make("join", {
  addresses: Argument.String("address").pipe(
    Argument.variadic(),
    Argument.withDescription("Gossip addresses, as HOST:PORT")
  ),
  onNode,
  ...client
}, (flags) => runClient(flags, load, (_) => _.join(flags))).pipe(
  Command.withDescription("Tell a running member to join a cluster"),
  Command.withExamples([{ command: "shoal join 127.0.0.1:7947" }])
)
