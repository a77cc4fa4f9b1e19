/** Builds the `ReleaseSource` service from the settings.
 *
 * If the newest release is unusable, the service tries the next newest. Errors from skipped releases are reported only
 * if no usable release is found. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type { KeyObject } from "node:crypto"
import * as Path from "node:path"
import process from "node:process"
import type { Release } from "../Release.ts"
import { type Installed, ReleaseSource, SourceError } from "../ReleaseSource.ts"
import type { Candidate, List } from "./Candidate.ts"
import * as Download from "./Download.ts"
import * as Http from "./Http.ts"
import * as LocalSource from "./LocalSource.ts"
import * as ManifestSource from "./ManifestSource.ts"
import * as Network from "./Network.ts"
import * as NpmSource from "./NpmSource.ts"
import * as OciSource from "./OciSource.ts"
import * as Policy from "./Policy.ts"
import * as Poll from "./Poll.ts"
import * as ReleaseCache from "./ReleaseCache.ts"
import * as Signature from "./Signature.ts"

export interface Settings {
  /** A directory, a `.tgz` file, the URL of a `release.json`, `npm:NAME` or `oci://HOST/REPOSITORY`. */
  readonly source: string
  readonly policy: Policy.Policy
  /** An Ed25519 public key in base64 or PEM. If set, every release must be signed. */
  readonly key?: string | undefined
  /** The release cache, inside the data directory. */
  readonly folder: string
  /** Used to locate registry settings and credentials. Defaults to `process.env`. */
  readonly environment?: Readonly<Record<string, string | undefined>> | undefined
}

/** The maximum number of releases to try. If all of them are unusable, the first error is reported. */
const maxCandidates = 5

const keyOf = (text: string): Effect.Effect<KeyObject, SourceError> => {
  const key = Signature.keyOf(text)
  return key === undefined
    ? Effect.fail(new SourceError({ reason: "signature", message: "the release key is not an Ed25519 public key" }))
    : Effect.succeed(key)
}

/** These errors affect the whole source, so trying another release would not help. */
const sourceWideErrors = new Set<SourceError["reason"]>(["unreachable", "unauthorized", "rate-limited"])

/** Returns the first usable release. */
const firstOf = (
  releases: ReadonlyArray<Effect.Effect<Release, SourceError>>,
  problems: ReadonlyArray<SourceError>
): Effect.Effect<Option.Option<Release>, SourceError> =>
  Effect.gen(function*() {
    const all: Array<SourceError> = []
    for (const release of releases.slice(0, maxCandidates)) {
      const tried = yield* Effect.result(release)
      if (tried._tag === "Success") return Option.some(tried.success)
      if (sourceWideErrors.has(tried.failure.reason)) return yield* tried.failure
      all.push(tried.failure)
    }
    const problem = all[0] ?? problems[0]
    return problem === undefined ? Option.none() : yield* problem
  })

interface Form {
  readonly name: string
  readonly isRemote: boolean
  readonly list: List
}

const npmPackageOf = (source: string): string | undefined => /^npm:(.+)$/i.exec(source)?.[1]

const formOf = ({ environment = process.env, key, source }: Settings): Form => {
  const npm = npmPackageOf(source)
  if (npm !== undefined) return { name: `npm:${npm}`, isRemote: true, list: NpmSource.make(npm, environment) }
  const oci = OciSource.parse(source)
  if (oci !== undefined) {
    return {
      name: `oci://${oci.host}/${oci.repository}`,
      isRemote: true,
      list: OciSource.make({ ...oci, environment })
    }
  }
  if (/^https?:/i.test(source)) {
    return {
      name: Http.redactUrl(source),
      isRemote: true,
      list: ManifestSource.make(source, Network.read(environment), key !== undefined)
    }
  }
  const path = Path.resolve(source)
  return { name: path, isRemote: false, list: LocalSource.make(path) }
}

const make = (settings: Settings): Effect.Effect<ReleaseSource["Service"], SourceError> =>
  Effect.gen(function*() {
    const { environment = process.env, folder, key, policy } = settings
    const { isRemote, list, name } = formOf(settings)
    const publicKey = key === undefined ? undefined : yield* keyOf(key)
    const verify = (release: Release) => Effect.fromResult(Signature.check(release, publicKey))

    const choose = (pick: (offers: ReadonlyArray<Candidate>) => ReadonlyArray<Candidate>) =>
      Effect.flatMap(
        list,
        ({ offers, problems }) => firstOf(pick(offers).map(({ release }) => Effect.flatMap(release, verify)), problems)
      )

    const install = Effect.fnUntraced(function*(release: Release): Effect.fn.Return<Installed, SourceError> {
      yield* verify(release)
      const installed = yield* ReleaseCache.find(folder, release)
      if (installed !== undefined) return installed
      const found = yield* Download.fetch(release, { environment, npmPackage: npmPackageOf(settings.source) })
      return "image" in found
        ? { release, entry: found.image }
        : yield* ReleaseCache.install(folder, release, found)
    })

    return ReleaseSource.of({
      name,
      pauseMs: (looked) => Poll.pauseMs(isRemote, looked),
      newest: (running) =>
        choose((offers) => Policy.allowed(offers.filter(({ isManual }) => isManual !== true), { policy, running })),
      find: (version) => choose((offers) => Policy.named(offers, version)),
      install,
      keep: (releases) => ReleaseCache.keep(folder, releases)
    })
  })

export const layer = (settings: Settings): Layer.Layer<ReleaseSource, SourceError> =>
  Layer.effect(ReleaseSource, make(settings))
