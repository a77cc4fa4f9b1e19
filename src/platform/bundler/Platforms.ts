/** Recognizes the projects of other function platforms. A deploy only names their files, and `shoal init` translates
 * them. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../../library/os/TextFile.ts"

export const ids = ["cloudflare", "serverless", "sam", "openfaas", "netlify", "vercel", "google"] as const
export type Id = typeof ids[number]

export interface Found {
  readonly id: Id
  readonly name: string
  /** The file or directory that gives the platform away, relative to the project. */
  readonly marker: string
}

type Marker = readonly [glob: string, content?: RegExp]

const platforms: Record<Id, readonly [name: string, ...markers: ReadonlyArray<Marker>]> = {
  cloudflare: ["Cloudflare", ["wrangler.{json,jsonc,toml}"]],
  serverless: ["the Serverless Framework", ["serverless.{yml,yaml,json}"]],
  sam: ["AWS SAM", ["*.{yml,yaml}", /AWS::Serverless/], ["template.json", /AWS::Serverless/]],
  openfaas: ["OpenFaaS", ["*.{yml,yaml}", /^\s+name:\s*["']?(?:open)?faas\b/m]],
  netlify: ["Netlify", ["netlify.toml"], ["netlify/{,edge-}functions"]],
  vercel: ["Vercel", ["{vercel,now}.json"], ["api"]],
  google: [
    "Google Cloud",
    ["package.json", /@google-cloud\/functions-framework|gcloud (?:\w+ )?functions deploy/],
    // No other platform calls a listener by a name of the user's choice.
    [
      "{index,function}.js",
      /^exports\.(?!handler\b|default\b)\w+\s*=\s*(?:async\s*)?(?:function\s*\w*\s*)?\(\s*req\w*,\s*res/m
    ]
  ]
}

const matches = (file: string, content: RegExp): boolean =>
  Fs.statSync(file, { throwIfNoEntry: false })?.isFile() === true && Fs.statSync(file).size <= 2 ** 20 &&
  content.test(TextFile.decode(Fs.readFileSync(file)) ?? "")

/** Returns a platform, with an empty marker if the project has none of its files. */
export const describe = (directory: string, id: Id): Found => {
  const [name, ...markers] = platforms[id]
  const [marker = ""] = markers.values().flatMap(([glob, content]) =>
    Fs.globSync(glob, { cwd: directory }).sort()
      .filter((file) => content === undefined || matches(Path.join(directory, file), content))
  )
  return { id, name, marker }
}

/** Many servers keep their own modules in `api`, so that directory counts only in a project that is not an app. */
export const find = (directory: string, { isApp }: { readonly isApp: boolean }): ReadonlyArray<Found> =>
  ids.map((id) => describe(directory, id)).filter(({ marker }) =>
    marker === "api" ? !isApp && Fs.globSync("api/**/*.{js,mjs,cjs,ts}", { cwd: directory }).length > 0 : marker !== ""
  )
