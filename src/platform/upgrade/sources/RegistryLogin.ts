/** Finds the credentials that `docker login` or `podman login` stored for a repository, following
 * containers-auth.json(5).
 *
 * A lookup never fails, because public repositories need no credentials. Errors are returned in `problem` instead, and
 * callers show them only if the registry denies access. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { execFile } from "node:child_process"
import * as Fs from "node:fs/promises"
import { homedir } from "node:os"
import * as Path from "node:path"
import * as TextFile from "../../../os/text/TextFile.ts"

type Environment = Readonly<Record<string, string | undefined>>

/** Registry credentials, with the field names that the Docker Engine API uses. An identity token is an OAuth 2
 * refresh token. */
export type Login = { readonly username: string; readonly password: string } | { readonly identitytoken: string }

export interface Lookup {
  readonly login?: Login | undefined
  /** Explains why the configured credentials could not be read and how to fix the problem. */
  readonly problem?: string | undefined
}

export interface Repository {
  readonly host: string
  readonly repository: string
  /** The environment variables used to locate auth files and credential helpers. */
  readonly environment: Environment
}

const helperTimeoutMs = 20_000
/** The key under which Docker stores the Docker Hub login. */
const hubKey = "https://index.docker.io/v1/"

const Text = Schema.optionalKey(Schema.String)
const Entry = Schema.Struct({ auth: Text, username: Text, password: Text, identitytoken: Text })
const AuthFile = Schema.Struct({
  auths: Schema.optionalKey(Schema.NullOr(Schema.Record(Schema.String, Entry))),
  credHelpers: Schema.optionalKey(Schema.NullOr(Schema.Record(Schema.String, Schema.String))),
  credsStore: Text
})
const decodeAuthFile = Schema.decodeOption(Schema.fromJsonString(AuthFile))
const decodeHelperOutput = Schema.decodeOption(
  Schema.fromJsonString(Schema.Struct({ Username: Schema.String, Secret: Schema.String }))
)

const authFiles = (env: Environment): ReadonlyArray<string> => {
  const home = env["HOME"] ?? homedir()
  return [
    env["REGISTRY_AUTH_FILE"],
    env["XDG_RUNTIME_DIR"] === undefined ? undefined : Path.join(env["XDG_RUNTIME_DIR"], "containers/auth.json"),
    Path.join(env["XDG_CONFIG_HOME"] ?? Path.join(home, ".config"), "containers/auth.json"),
    Path.join(env["DOCKER_CONFIG"] ?? Path.join(home, ".docker"), "config.json")
  ].filter((file) => file !== undefined)
}

/** Normalizes an auth file key to `HOST[/NAMESPACE]`. If the key is a URL, its path is dropped, because the path is
 * an API version rather than a namespace. */
const normalize = (key: string): string =>
  (/^https?:\/\/([^/]+)/.exec(key)?.[1] ?? key).replace(/\/$/, "")
    .replace(/^(?:index|registry-1)\.docker\.io(?=\/|$)/, "docker.io")

/** Returns the entries that apply to the repository `name`, most specific first. */
const matching = <A>(entries: Readonly<Record<string, A>>, name: string): ReadonlyArray<readonly [string, A]> =>
  Object.entries(entries).filter(([key]) => `${name}/`.startsWith(`${normalize(key)}/`))
    .toSorted(([a], [b]) => normalize(b).length - normalize(a).length || a.length - b.length)

const loginOf = ({ auth = "", identitytoken = "", password, username }: typeof Entry.Type): Login | undefined => {
  if (identitytoken !== "") return { identitytoken }
  if (auth === "") return username === undefined || password === undefined ? undefined : { username, password }
  const [user = "", ...rest] = Buffer.from(auth, "base64").toString().split(":")
  return { username: user, password: rest.join(":") }
}

/** Runs a credential helper. Its output may contain a secret and is therefore never included in error messages. */
const runHelper = (helper: string, server: string, env: Environment): Effect.Effect<Lookup> =>
  Effect.callback((resume, signal) => {
    const program = `docker-credential-${helper}`
    const fail = (why: string) => resume(Effect.succeed({ problem: `the credential helper ${program} ${why}` }))
    if (!/^[\w.-]+$/.test(helper)) {
      return fail("has an invalid name; fix credsStore or credHelpers in the Docker or Podman auth file")
    }
    const options = { env, signal, timeout: helperTimeoutMs, killSignal: "SIGKILL" } as const
    const child = execFile(program, ["get"], options, (error, stdout) => {
      if (error?.code === "ENOENT") return fail("is not installed: add it to the node's PATH")
      if (error !== null && stdout.includes("credentials not found")) return resume(Effect.succeed({}))
      const output = decodeHelperOutput(stdout)
      if (error !== null || Option.isNone(output)) {
        return fail(`failed: run \`echo ${server} | ${program} get\` as the user that runs Shoal to see the error`)
      }
      const { Secret: password, Username: username } = output.value
      const login = username === "<token>" ? { identitytoken: password } : { username, password }
      resume(Effect.succeed(password === "" ? {} : { login }))
    })
    child.stdin?.on("error", () => {}).end(server)
  })

const findIn = Effect.fnUntraced(function*(
  file: string,
  { environment, host, repository }: Repository
): Effect.fn.Return<Lookup> {
  const bytes = yield* Effect.promise(() => Fs.readFile(file).catch(() => undefined))
  if (bytes === undefined || bytes.length === 0) return {}
  const config = decodeAuthFile(TextFile.decode(bytes) ?? "")
  if (Option.isNone(config)) {
    return { problem: `${file} is not a valid auth file: fix it, or remove it and log in again` }
  }
  const { auths, credHelpers, credsStore = "" } = config.value
  const name = `${normalize(host)}/${repository}`
  const [server, helper] = matching(credHelpers ?? {}, name)[0] ??
    [normalize(host) === "docker.io" ? hubKey : host, credsStore]
  const stored = matching(auths ?? {}, name).map(([, entry]) => loginOf(entry)).find((login) => login !== undefined)
  const { login = stored, problem }: Lookup = helper === "" ? {} : yield* runHelper(helper, server, environment)
  return { login, problem }
})

/** Returns the login from the first auth file that has one. */
export const find = Effect.fnUntraced(function*(repository: Repository): Effect.fn.Return<Lookup> {
  let problem: string | undefined
  for (const file of authFiles(repository.environment)) {
    const found = yield* findIn(file, repository)
    if (found.login !== undefined) return found
    problem ??= found.problem
  }
  return { problem }
})

/** The headers that let a container engine pull `image`, given as `HOST/REPOSITORY@DIGEST`. */
export const engineHeaders = (
  image: string,
  environment: Environment
): Effect.Effect<Readonly<Record<string, string>>> => {
  const [host = "", ...path] = image.split("/")
  return Effect.map(find({ host, repository: path.join("/").replace(/[:@].*/, ""), environment }), ({ login }) => {
    if (login === undefined) return {}
    // Node's "base64url" encoding omits padding. Docker silently ignores unpadded credentials and pulls anonymously.
    const base64 = Buffer.from(JSON.stringify(login)).toString("base64")
    return { "x-registry-auth": base64.replaceAll("+", "-").replaceAll("/", "_") }
  })
}
