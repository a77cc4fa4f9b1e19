/** `shoal domains`: lists, adds and removes domains. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import * as DomainSchemas from "../../admin/DomainSchemas.ts"
import * as DomainPattern from "../../domains/DomainPattern.ts"
import * as Client from "../Client.ts"
import { UsageError } from "../Failure.ts"
import { Session } from "../Session.ts"
import * as Table from "../Table.ts"
import * as Inspect from "./Inspect.ts"

const path = "/system/domains"

const toRow = ({ conflicts, domain, function: name }: DomainSchemas.Domain): ReadonlyArray<Table.Cell> => [
  domain,
  conflicts.length === 0 ? name : { text: `${name} (also claimed by ${conflicts.join(", ")})`, color: "yellow" }
]

export const list = Inspect.makeCommand(
  path,
  Schema.Array(DomainSchemas.Domain),
  (domains, style) =>
    domains.length === 0
      ? "no domains; add one with `shoal deploy PATH --domain HOST`"
      : Table.render(["DOMAIN", "FUNCTION"], domains.map(toRow), style)
)

interface Flags extends Inspect.Flags {
  readonly domain: string
}

const change = Effect.fn("Domains.change")(function*(flags: Flags, method: "POST" | "DELETE", fields: object) {
  const session = yield* Session
  const server = yield* Client.serverUrl(flags.server, session.env)
  const domain = yield* Effect.mapError(
    Effect.fromResult(DomainPattern.parse(flags.domain)),
    (message) => new UsageError({ message })
  )
  const body = Formatter.formatJson({ domain, ...fields })
  const value = yield* Client.json(server, { method, path, body, contentType: "application/json" }, "30 seconds")
  if (flags.json) return yield* session.print(`${Formatter.formatJson(value, { space: 2 })}\n`)
  const { function: name } = yield* Inspect.decode(DomainSchemas.Changed, value, path)
  yield* session.print(method === "POST" ? `${domain} now serves ${name}\n` : `removed ${domain} from ${name}\n`)
})

export const add = (flags: Flags & { readonly name: string; readonly force: boolean }) =>
  change(flags, "POST", { function: flags.name, force: flags.force })

export const remove = (flags: Flags) => change(flags, "DELETE", {})
