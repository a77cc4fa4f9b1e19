/** Finds releases in an npm registry, without requiring npm itself.
 *
 * A release is identified by its SHA-256 digest, which registries do not normally publish. The selected tarball is
 * therefore downloaded to compute the digest. The npm configuration is reread on every poll to pick up renewed
 * tokens. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { createHash } from "node:crypto"
import * as Fs from "node:fs/promises"
import { homedir } from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as TextFile from "../../../os/text/TextFile.ts"
import type { Release } from "../Release.ts"
import { SourceError } from "../ReleaseSource.ts"
import type { List } from "./Candidate.ts"
import * as Http from "./Http.ts"
import * as Network from "./Network.ts"
import * as NpmConfig from "./NpmConfig.ts"
import * as NpmPackage from "./NpmPackage.ts"
import * as Package from "./Package.ts"
import * as PlainHttp from "./PlainHttp.ts"

/** Large enough for the metadata of a package with many versions. */
const maxBytes = 32 * 1024 * 1024
const maxCached = 20

const login = "log in with `npm login`, or add a token to .npmrc"

export interface Access {
  readonly environment: NpmConfig.Environment
  /** The package name, if the release source is an npm registry. */
  readonly npmPackage: string | undefined
}

/** Like npm, treats a missing file as empty. */
const readText = (file: string): Promise<string> => Fs.readFile(file).then(TextFile.decodeLossy, () => "")

/** Loads the project, user and global .npmrc files. */
const loadConfig = (environment: NpmConfig.Environment): Effect.Effect<NpmConfig.Config> =>
  Effect.promise(async () => {
    const variable = (name: string) =>
      environment[`npm_config_${name}`] ?? environment[`NPM_CONFIG_${name.toUpperCase()}`]
    const prefix = variable("prefix") ?? Path.dirname(Path.dirname(process.execPath))
    const home = environment["HOME"] ?? homedir()
    const files = [
      Path.resolve(".npmrc"),
      variable("userconfig") ?? Path.join(home, ".npmrc"),
      variable("globalconfig") ?? Path.join(prefix, "etc/npmrc")
    ]
    const config = NpmConfig.read(await Array.fromAsync(files, readText), environment)
    const cafile = config["cafile"]?.replace(/^~(?=\/)/, () => home)
    return cafile === undefined ? config : { ...config, ca: await readText(cafile) }
  })

/** Chooses the credentials and network settings for a URL. A registry's credentials apply to every URL with the same
 * origin. npm's proxy and CA settings apply only if the release source is an npm package or the URL belongs to a
 * configured registry. */
const requestFor = (
  config: NpmConfig.Config,
  url: string,
  { environment, npmPackage }: Access
): Pick<Http.Request, "headers" | "network" | "url"> => {
  const registry = NpmConfig.registryAt(config, url, npmPackage)
  const authorization = NpmConfig.authorizationOf(config, url) ??
    (registry === undefined ? undefined : NpmConfig.loginOf(config, registry))
  return {
    url,
    headers: authorization === undefined ? {} : { authorization },
    network: Network.read(environment, npmPackage === undefined && registry === undefined ? {} : config)
  }
}

/** Downloads an archive, using npm's credentials if they apply to the server. */
export const fetchArchive = (
  url: string,
  access: Access
): Effect.Effect<Uint8Array<ArrayBuffer>, SourceError> =>
  Effect.gen(function*() {
    const request = requestFor(yield* loadConfig(access.environment), url, access)
    const response = yield* Http.execute({
      ...request,
      isArchive: true,
      maxBytes: Package.maxArchive,
      within: "10 minutes"
    })
    return (yield* Http.accept(response, login)).bytes
  })

const resolveRelease = (
  { integrity, tarball, version }: NpmPackage.Published,
  access: Access
): Effect.Effect<Release, SourceError> =>
  Effect.gen(function*() {
    const expected = NpmPackage.hashOf(integrity)
    const name = `the tarball of release ${version}`
    if (expected === undefined) {
      return yield* new SourceError({
        reason: "digest",
        message:
          `${name} has no sha256 or stronger hash in the registry: publish it with a recent version of npm, or list it in a release.json`
      })
    }
    const bytes = yield* fetchArchive(tarball, access)
    if (createHash(expected.algorithm).update(bytes).digest("base64") !== expected.base64) {
      const shownUrl = Http.redactUrl(tarball)
      return yield* new SourceError({
        reason: "digest",
        message: `${name} does not match the registry's integrity hash: check ${shownUrl} and any proxy in front of it`
      })
    }
    return { version, digest: yield* Package.digestOf(bytes), location: tarball }
  })

export const make = (name: string, environment: NpmConfig.Environment): List => {
  const access = { environment, npmPackage: name }
  const ask = Http.makeCachingClient()
  const releases = new Map<string, Release>()
  return Effect.gen(function*() {
    const config = yield* loadConfig(environment)
    const registry = NpmConfig.registryOf(config, name)
    if (registry === undefined) {
      return yield* new SourceError({
        reason: "not-found",
        message:
          `no npm registry is configured for ${name}: add \`registry=URL\` to the .npmrc of the user that runs Shoal`
      })
    }
    const url = `${NpmConfig.withoutLogin(registry)}${name.replace("/", "%2f")}`
    yield* PlainHttp.requireSecure(url, "use an https:// registry in .npmrc, or a signed release.json")
    const request = requestFor(config, url, access)
    const headers = {
      accept: "application/vnd.npm.install-v1+json, application/json;q=0.8",
      ...request.headers
    }
    const response = yield* Effect.flatMap(
      ask({ ...request, headers, maxBytes, within: "30 seconds" }),
      (response) => Http.accept(response, login)
    )
    const published = yield* Effect.fromResult(Result.mapError(
      Result.flatMap(
        Result.try({
          try: (): unknown => JSON.parse(Buffer.from(response.bytes).toString()),
          catch: () => "is not valid JSON"
        }),
        NpmPackage.read
      ),
      (why) => Package.malformed(`${Http.redactUrl(url)} ${why}: check the registry URL in .npmrc`)
    ))
    const offers = published.map((one) => {
      const key = `${one.version} ${one.integrity} ${one.tarball}`
      const release = Effect.suspend(() => {
        const known = releases.get(key)
        return known === undefined
          ? Effect.tap(resolveRelease(one, access), (found) =>
            Effect.sync(() => {
              if (releases.size >= maxCached) releases.clear()
              releases.set(key, found)
            }))
          : Effect.succeed(known)
      })
      return { version: one.version, isManual: one.isStaged, release }
    })
    return { offers, problems: [] }
  })
}
