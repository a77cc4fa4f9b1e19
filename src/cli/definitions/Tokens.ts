/** Flags and help for `shoal token`, `shoal login`, `shoal logout` and `shoal context`. */
import { Argument, Command, optionalArgument, text, texts, toggle } from "../parser/Cli.ts"
import { client, loadAndRun, runClient } from "./Shared.ts"

const loadToken = () => import("../commands/Token.ts")
const loadLogin = () => import("../commands/Login.ts")

const { json } = client
const argument = (name: string, description: string) =>
  Argument.String(name).pipe(Argument.withDescription(description))

const create = Command.make("create", {
  name: argument("name", "Name of the token, shown in the version history"),
  scope: text({ flag: "scope", metavar: "SCOPE", description: "read, deploy or admin", default: "deploy" }),
  functions: texts({ flag: "function", metavar: "NAME", description: "Limit the token to this function; repeatable" }),
  project: text({ flag: "project", metavar: "NAME", description: "Limit the token to this project and its previews" }),
  previewsOnly: toggle("previews-only", "With --project, allow only its previews"),
  secrets: texts({ flag: "secret", metavar: "NAME", description: "Limit the token to this secret; repeatable" }),
  domains: texts({
    flag: "domain",
    metavar: "DOMAIN",
    description: "With --function, also allow the token to add this domain; repeatable"
  }),
  namespaces: texts({
    flag: "namespace",
    metavar: "NAME",
    description: "Let the token bind this key-value namespace, such as logins or FUNCTION/BINDING; repeatable"
  }),
  expires: text({
    flag: "expires",
    metavar: "DURATION",
    description: "Lifetime, such as 12h, or never",
    default: "90d"
  }),
  ...client
}, (flags) => runClient(flags, loadToken, (_) => _.create(flags))).pipe(
  Command.withDescription("Create an access token and print it once"),
  Command.withExamples([
    { command: "shoal token create ci --function shop --secret DATABASE_URL --domain shop.example.com" },
    { command: "shoal token create ada --scope admin --expires 30d" }
  ])
)

const list = Command.make("list", client, (flags) => runClient(flags, loadToken, (_) => _.list(flags))).pipe(
  Command.withDescription("List access tokens with their permissions and expiry")
)

const revoke = Command.make(
  "revoke",
  { name: argument("name", "Name or ID of the token, or the token itself"), ...client },
  (flags) => runClient(flags, loadToken, (_) => _.revoke(flags))
).pipe(Command.withDescription("Revoke an access token on every node"))

export const token = Command.make("token").pipe(
  Command.withDescription("Manage access tokens for users and CI"),
  Command.withSubcommands([create, list, revoke])
)

export const login = Command.make("login", {
  url: argument("url", "Address of the cluster's admin API"),
  name: text({ flag: "name", metavar: "NAME", description: "Name of the context", default: "the URL's host" }),
  json
}, (flags) => loadAndRun(loadLogin, (_) => _.login(flags))).pipe(
  Command.withDescription("Log in to a cluster by saving its address and an access token"),
  Command.withExamples([{ command: "shoal login https://admin.example.com --name production" }])
)

export const logout = Command.make(
  "logout",
  { name: optionalArgument("name", "Context to delete (default: the current one)"), json },
  (flags) => loadAndRun(loadLogin, (_) => _.logout(flags))
).pipe(Command.withDescription("Delete a saved login from this machine"))

const listContexts = (flags: { readonly json: boolean }) => loadAndRun(loadLogin, (_) => _.list(flags))

export const context = Command.make("context", { json }, listContexts).pipe(
  Command.withDescription("List and switch between saved logins"),
  Command.withSubcommands([
    Command.make("list", { json }, listContexts).pipe(Command.withDescription("List saved logins (the default)")),
    Command.make(
      "use",
      { name: argument("name", "Context to switch to, or local for a node on this machine"), json },
      (flags) => loadAndRun(loadLogin, (_) => _.use(flags))
    ).pipe(Command.withDescription("Switch to another saved login"))
  ])
)
