/** Finds releases among the version tags of an OCI repository, which may hold images or `npm pack` archives.
 *
 * Each release is pinned to its digest. Images are pulled later by the container runtime. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Release } from "../Release.ts"
import { SourceError } from "../ReleaseSource.ts"
import type { List } from "./Candidate.ts"
import * as OciRegistry from "./OciRegistry.ts"
import * as Package from "./Package.ts"
import * as Policy from "./Policy.ts"
import * as RegistryHeaders from "./RegistryHeaders.ts"

const maxDocument = 4 * 1024 * 1024
const pageSize = 1000
const maxPages = 1000
const maxTags = 100_000

const Tags = Schema.fromJsonString(Schema.Struct({ tags: Schema.NullOr(Schema.Array(Schema.String)) }))

const Manifest = Schema.fromJsonString(Schema.Struct({
  config: Schema.optionalKey(Schema.Struct({ mediaType: Schema.String })),
  manifests: Schema.optionalKey(Schema.Array(Schema.Unknown)),
  layers: Schema.optionalKey(Schema.Array(Schema.Struct({ digest: Schema.String, size: Schema.Finite })))
}))

const pattern = /^oci:\/\/([^/@]+)\/([^@:]+)(?:@(sha256:[0-9a-f]{64}))?$/

/** Parses `oci://HOST/REPOSITORY`, with an optional `@sha256:DIGEST`. */
export const parse = (
  location: string
): Omit<OciRegistry.Place, "environment"> & { readonly digest: string | undefined } | undefined => {
  const [, host, repository, digest] = pattern.exec(location) ?? []
  return host === undefined || repository === undefined ? undefined : { host, repository, digest }
}

const isDigest = (text: string | undefined): text is string => text !== undefined && /^sha256:[0-9a-f]{64}$/.test(text)

/** Resolves a tag with a HEAD request. Falls back to hashing the manifest if the registry omits the digest header. */
const digestOf = (
  registry: OciRegistry.Registry,
  repository: string,
  tag: string
): Effect.Effect<string, SourceError> =>
  Effect.gen(function*() {
    const path = `/v2/${repository}/manifests/${tag}`
    const head = yield* registry.ask({ path, method: "HEAD", maxBytes: 0 })
    const digest = head.headers["docker-content-digest"]
    if (isDigest(digest)) return digest
    return yield* Package.digestOf((yield* registry.ask({ path, maxBytes: maxDocument })).bytes)
  })

export const make = (place: OciRegistry.Place): List => {
  const { host, repository } = place
  const registry = OciRegistry.make(place)
  const tags = Effect.gen(function*() {
    let found: ReadonlyArray<string> = []
    const firstPage = `/v2/${repository}/tags/list?n=${pageSize}`
    let path = firstPage
    for (let page = 0; page < maxPages; page++) {
      const response = yield* registry.ask({ path, maxBytes: maxDocument })
      const read = Schema.decodeExit(Tags)(Buffer.from(response.bytes).toString())
      if (read._tag === "Failure") {
        return yield* Package.malformed(`${host} did not return a list of tags: check that it is an OCI registry`)
      }
      const tags = read.value.tags ?? []
      const last = tags.at(-1) ?? ""
      // Stop if this page repeats an earlier one, which happens when the registry ignores the `last` parameter.
      const mayHaveMore = tags.length === pageSize && !found.includes(last)
      found = found.concat(tags)
      if (found.length > maxTags) break
      const next = URL.parse(RegistryHeaders.nextPage(response.headers["link"] ?? "", response.url) ?? "")
      if (next === null && !mayHaveMore) return [...new Set(found)]
      path = next === null ? `${firstPage}&last=${encodeURIComponent(last)}` : `${next.pathname}${next.search}`
    }
    return yield* Package.malformed(
      `${host}/${repository} has more than ${maxTags} tags, or the registry returned too many pages of tags: remove old tags`
    )
  })
  return Effect.map(tags, (all) => ({
    problems: [],
    offers: all.flatMap((tag) => {
      const version = Policy.textOf(tag)
      return Option.isNone(version) ? [] : [{
        version: version.value,
        release: Effect.map(digestOf(registry, repository, tag), (digest): Release => ({
          version: version.value,
          digest,
          location: `oci://${host}/${repository}@${digest}`
        }))
      }]
    })
  }))
}

const verifyDigest = (bytes: Uint8Array<ArrayBuffer>, digest: string, host: string) =>
  Effect.flatMap(Package.digestOf(bytes), (found) =>
    found === digest ? Effect.succeed(bytes) : Effect.fail(
      new SourceError({
        reason: "digest",
        message: `${host} sent content that does not match ${digest}: check the registry and any proxy in front of it`
      })
    ))

/** Downloads the archive for a manifest digest. Returns undefined if the manifest describes an image. */
export const fetchArchive = (
  place: OciRegistry.Place,
  digest: string
): Effect.Effect<Uint8Array<ArrayBuffer> | undefined, SourceError> =>
  Effect.gen(function*() {
    const { host, repository } = place
    const registry = OciRegistry.make(place)
    const response = yield* registry.ask({ path: `/v2/${repository}/manifests/${digest}`, maxBytes: maxDocument })
    const bytes = yield* verifyDigest(response.bytes, digest, host)
    const manifest = Schema.decodeExit(Manifest)(Buffer.from(bytes).toString())
    if (manifest._tag === "Failure") {
      return yield* Package.malformed(
        `${host}/${repository} has an invalid manifest at ${digest}: push the release again`
      )
    }
    const { config, layers = [], manifests } = manifest.value
    if (manifests !== undefined || /\.(?:image|container\.image)\./.test(config?.mediaType ?? "")) return undefined
    const [layer] = layers
    if (layer === undefined || layers.length > 1 || !isDigest(layer.digest)) {
      return yield* Package.malformed(
        `${host}/${repository} is not a container image or a single .tgz file: push the release in one of those formats`
      )
    }
    if (layer.size > Package.maxArchive) return yield* Package.tooLarge(`${host}/${repository}`)
    const blob = yield* registry.ask({
      path: `/v2/${repository}/blobs/${layer.digest}`,
      isArchive: true,
      maxBytes: Package.maxArchive,
      within: "10 minutes"
    })
    return yield* verifyDigest(blob.bytes, layer.digest, host)
  })
