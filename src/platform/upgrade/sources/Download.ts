/** Downloads a release from its recorded location, regardless of which source listed it. */
import * as Effect from "effect/Effect"
import type { Release } from "../Release.ts"
import { SourceError } from "../ReleaseSource.ts"
import * as LocalSource from "./LocalSource.ts"
import * as NpmSource from "./NpmSource.ts"
import * as OciSource from "./OciSource.ts"
import * as Package from "./Package.ts"

const digestMismatch = ({ digest, version }: Release, place: string, found: string) =>
  new SourceError({
    reason: "digest",
    message:
      `${place} has digest ${found}, expected ${digest} for release ${version}: copy the same file to every machine`
  })

const inspect = (
  release: Release,
  access: NpmSource.Access
): Effect.Effect<Package.Package | { readonly image: string }, SourceError> =>
  Effect.gen(function*() {
    const { digest, location } = release
    const image = OciSource.parse(location)
    if (image !== undefined) {
      const archive = yield* OciSource.fetchArchive({ ...image, environment: access.environment }, digest)
      return archive === undefined
        ? { image: `${image.host}/${image.repository}@${digest}` }
        : yield* Package.unpack(archive, `${image.host}/${image.repository}`)
    }
    if (/^https?:/i.test(location)) {
      const place = new URL(location)
      const bytes = yield* NpmSource.fetchArchive(location, access)
      const found = yield* Package.digestOf(bytes)
      return found === digest
        ? yield* Package.unpack(bytes, `${place.origin}${place.pathname}`)
        : yield* digestMismatch(release, `${place.origin}${place.pathname}`, found)
    }
    const local = yield* LocalSource.read(location)
    return local.digest === digest ? local.package : yield* digestMismatch(release, location, local.digest)
  })

/** Returns the release's files or image reference after verifying its digest. */
export const fetch = (
  release: Release,
  access: NpmSource.Access
): Effect.Effect<Package.Package | { readonly image: string }, SourceError> =>
  Effect.tap(
    inspect(release, access),
    (found) =>
      "image" in found || found.version === release.version ? Effect.void : Effect.fail(Package.malformed(
        `the package listed as release ${release.version} contains version ${found.version}: correct the version in the release source`
      ))
  )
