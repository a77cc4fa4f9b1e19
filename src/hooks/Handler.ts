/** A command that runs when something happens to members, and what it is given: variables and standard input. PURE.
 *
 * Two forms: Shoal's own, with the members as JSON, and that of Serf, for scripts that were written for it.
 * Boundary: text of members is data here, in variables and standard input; it never becomes part of a command. */
import type * as Backlog from "./Backlog.ts"
import type * as Events from "./Events.ts"

export interface Handler {
  /** Of members; each starts the command. */
  readonly events: ReadonlyArray<Events.Name>
  /** Names of messages; each starts the command. */
  readonly messages: ReadonlyArray<string>
  /** For a shell, by the operator. */
  readonly command: string
  readonly form: "shoal" | "serf"
}

/** Everything that a node needs to run handlers. */
export interface Settings {
  readonly handlers: ReadonlyArray<Handler>
  /** How long one run may take. */
  readonly limitMs: number
}

/** What a script is told of a member, besides its JSON. */
export interface Shown {
  readonly id: string
  /** With its port. */
  readonly address: string
  readonly metadata: { readonly tags?: Readonly<Record<string, string>> } | null
}

/** What one run is given. */
export type Given =
  | {
    readonly _tag: "Members"
    readonly event: Events.Name
    readonly members: ReadonlyArray<Shown>
    /** All that is known of them. */
    readonly json: string
  }
  | { readonly _tag: "Message"; readonly message: Backlog.Message }

export interface Input {
  readonly variables: Readonly<Record<string, string>>
  readonly stdin: string
}

export const input = (form: Handler["form"], self: Shown, given: Given): Input =>
  form === "serf" ? serf(self, given) : own(self, given)

/** The name of the event, as it is given to `--on`. */
export const eventOf = (given: Given): string => given._tag === "Members" ? given.event : `user:${given.message.name}`

const own = (self: Shown, given: Given): Input => {
  const variables = { SHOAL_EVENT: text(eventOf(given)), SHOAL_NODE: text(self.id) }
  return given._tag === "Members"
    ? { variables, stdin: `${given.json}\n` }
    : { variables: { ...variables, SHOAL_ORIGIN: text(given.message.origin) }, stdin: lines(given.message.text) }
}

const serf = (self: Shown, given: Given): Input => {
  const tags = tagsOf(self)
  const variables: Record<string, string> = {
    SERF_EVENT: given._tag === "Members" ? given.event : "user",
    SERF_SELF_NAME: text(self.id),
    SERF_SELF_ROLE: text(tags["role"] ?? "")
  }
  for (const [name, value] of Object.entries(tags)) {
    variables[`SERF_TAG_${name.toUpperCase().replace(/[^A-Z0-9_]/g, "_")}`] = text(value)
  }
  if (given._tag === "Members") return { variables, stdin: given.members.map(row).join("") }
  const { count, name, text: payload } = given.message
  return {
    variables: { ...variables, SERF_USER_EVENT: text(name), SERF_USER_LTIME: String(count) },
    stdin: lines(payload)
  }
}

/** Name, address without its port, role, and all tags; one member a line. */
const row = (member: Shown): string => {
  const tags = tagsOf(member)
  const host = member.address.slice(0, member.address.lastIndexOf(":")).replace(/^\[|\]$/g, "")
  const all = Object.entries(tags).map(([name, value]) => `${name}=${value}`).join(",")
  return `${[member.id, host, tags["role"] ?? "", all].map(field).join("\t")}\n`
}

const field = (value: string): string => value.replaceAll("\t", "\\t").replaceAll("\n", "\\n")

const tagsOf = ({ metadata }: Shown): Readonly<Record<string, string>> => metadata?.tags ?? {}

/** A variable cannot hold a NUL. */
const text = (value: string): string => value.replaceAll("\0", "")

/** Scripts read lines: the last one ends, too. */
const lines = (payload: string): string => payload === "" || payload.endsWith("\n") ? payload : `${payload}\n`

/** The program of a command, for the log: its arguments and variables may hold secrets. */
export const program = (command: string): string =>
  command.trim().split(/\s+/).find((word) => !word.includes("=")) ?? "sh"
