/** Builds the environment and stdin for an event handler, in Shoal's JSON format or Serf's format. Member data is
 * never interpolated into the command. PURE. */
import type * as Backlog from "./Backlog.ts"
import type * as Events from "./Events.ts"

export interface Handler {
  /** The member events that trigger the command. */
  readonly events: ReadonlyArray<Events.Name>
  /** The broadcast names that trigger the command. An empty name matches every user event. */
  readonly messages: ReadonlyArray<string>
  /** The queries that the command responds to. An empty name matches every query. */
  readonly queries?: ReadonlyArray<string>
  /** A shell command supplied by the operator. */
  readonly command: string
  readonly form: "shoal" | "serf"
}

export interface Settings {
  readonly handlers: ReadonlyArray<Handler>
  /** The timeout for each run. */
  readonly limitMs: number
}

/** The member fields needed to build a handler's input. */
export interface MemberInfo {
  readonly id: string
  /** Formatted as `host:port`. */
  readonly address: string
  readonly metadata: { readonly tags?: Readonly<Record<string, string>> } | null
}

/** The event that triggered a run. */
export type Trigger =
  | {
    readonly _tag: "Members"
    readonly event: Events.Name
    readonly members: ReadonlyArray<MemberInfo>
    /** The full member records. */
    readonly json: string
  }
  | { readonly _tag: "Message" | "Query"; readonly message: Backlog.Message }

export interface Input {
  readonly variables: Readonly<Record<string, string>>
  readonly stdin: string
  /** Captures stdout, and optionally stderr. Capturing stops once the size of the output exceeds `bytes`. */
  readonly capture?: { readonly bytes: number; readonly stderr: boolean }
}

export const input = (form: Handler["form"], self: MemberInfo, given: Trigger): Input =>
  form === "serf" ? serfInput(self, given) : shoalInput(self, given)

/** Returns the event name as written in `--on`. */
export const eventOf = (given: Trigger): string =>
  given._tag === "Members" ? given.event : `${typeOf(given)}:${given.message.name}`

const typeOf = (given: Trigger): string =>
  given._tag === "Members" ? given.event : given._tag === "Query" ? "query" : "user"

const shoalInput = (self: MemberInfo, given: Trigger): Input => {
  const variables = { SHOAL_EVENT: stripNul(eventOf(given)), SHOAL_NODE: stripNul(self.id) }
  return given._tag === "Members"
    ? { variables, stdin: `${given.json}\n` }
    : {
      variables: { ...variables, SHOAL_ORIGIN: stripNul(given.message.origin) },
      stdin: withNewline(given.message.text)
    }
}

const serfInput = (self: MemberInfo, given: Trigger): Input => {
  const tags = tagsOf(self)
  const variables: Record<string, string> = {
    SERF_EVENT: typeOf(given),
    SERF_SELF_NAME: stripNul(self.id),
    SERF_SELF_ROLE: stripNul(tags["role"] ?? "")
  }
  for (const [name, value] of Object.entries(tags)) {
    variables[`SERF_TAG_${name.toUpperCase().replace(/[^A-Z0-9_]/g, "_")}`] = stripNul(value)
  }
  if (given._tag === "Members") return { variables, stdin: given.members.map(formatRow).join("") }
  const { count, name, text: payload } = given.message
  return {
    variables: given._tag === "Query"
      ? { ...variables, SERF_QUERY_NAME: stripNul(name), SERF_QUERY_LTIME: String(count) }
      : { ...variables, SERF_USER_EVENT: stripNul(name), SERF_USER_LTIME: String(count) },
    stdin: withNewline(payload)
  }
}

/** Formats a member as a tab-separated line: name, host, role and tags. */
const formatRow = (member: MemberInfo): string => {
  const tags = tagsOf(member)
  const host = member.address.slice(0, member.address.lastIndexOf(":")).replace(/^\[|\]$/g, "")
  const all = Object.entries(tags).map(([name, value]) => `${name}=${value}`).join(",")
  return `${[member.id, host, tags["role"] ?? "", all].map(escapeField).join("\t")}\n`
}

const escapeField = (value: string): string => value.replaceAll("\t", "\\t").replaceAll("\n", "\\n")

const tagsOf = ({ metadata }: MemberInfo): Readonly<Record<string, string>> => metadata?.tags ?? {}

/** Environment variables cannot contain NUL. */
const stripNul = (value: string): string => value.replaceAll("\0", "")

/** Adds a trailing newline, which line-based scripts expect. */
const withNewline = (payload: string): string => payload === "" || payload.endsWith("\n") ? payload : `${payload}\n`

/** Extracts the program name for logging. The full command is not logged, because its arguments and variables may
 * contain secrets. */
export const program = (command: string): string =>
  command.trim().split(/\s+/).find((word) => !word.includes("=")) ?? "sh"
