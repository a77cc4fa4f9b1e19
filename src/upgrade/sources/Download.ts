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
  program: Release,
  access: NpmSource.Access
): Effect.Effect<Package.Package | { readonly image: string }, SourceError> =>
  Effect.gen(function*() {
    const { digest, location } = program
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
        : yield* digestMismatch(program, `${place.origin}${place.pathname}`, found)
    }
    const local = yield* LocalSource.read(location)
    return local.digest === digest ? local.package : yield* digestMismatch(program, location, local.digest)
  })

/** Returns the release's files or image reference after verifying its digest. */
export const fetch = (
  program: Release,
  access: NpmSource.Access
): Effect.Effect<Package.Package | { readonly image: string }, SourceError> =>
  Effect.tap(
    inspect(program, access),
    (found) =>
      "image" in found || found.version === program.version ? Effect.void : Effect.fail(Package.malformed(
        `the package listed as release ${program.version} contains version ${found.version}: correct the version in the release source`
      ))
  )
