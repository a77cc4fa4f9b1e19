/** Reads the files inside the bundles that earlier releases deployed. Their source is not stored, so they can never be
 * built again. `BundleContract` lists what their code needs from a node. PURE.
 *
 * The executor loads this module, so it must not load Effect. Three more old shapes need no code here:
 *
 * | Deployed before | Shape | Handling |
 * |---|---|---|
 * | 0.6.0 | A site's settings lack `extensions`. | `:name.html` in its rules stays plain text. |
 * | 0.8.0, 0.9.0 | A version lacks its `Publication`, or that lacks its guesses. | The next deploy has less to compare. |
 * | 0.9.0 | A Worker's plan lacks `revision`. | `shoal d1` brings its own launcher, because the Worker's cannot export. | */
import type { Launch } from "../../contract/Launch.ts"
import type * as Manifest from "../../contract/Manifest.ts"

type HashedAssets = NonNullable<NonNullable<Manifest.Manifest["options"]>["hashedAssets"]>

/** Whether an app is served by the first server that listens, for as long as it runs, as all were before 0.4.0. */
export const usesFirstServer = ({ readsPort, script }: Launch): boolean =>
  readsPort === undefined && script === undefined

/** Whether a site's deploy withdrew the hashed files of all earlier versions. Before 0.4.0, each did, and had no
 * settings. */
export const withdrawsEarlierFiles = (site: { readonly settings: object | undefined }): boolean =>
  site.settings === undefined

/** Returns where an app keeps its hashed assets. One from before 0.4.0 does not say, but probably matches the live one. */
export const hashedAssetsOf = ({ options }: Manifest.Manifest, live: HashedAssets): HashedAssets =>
  options?.hashedAssets ?? live
