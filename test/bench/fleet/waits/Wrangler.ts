/** Provides `wrangler dev` as a baseline. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { wranglerVersion } from "../../../../src/bundler/workerd/Toolchain.ts"
import * as Installed from "../../../tools/Installed.ts"

const folder = Path.join(Installed.root, `node_modules/.cache/wrangler-${wranglerVersion}`)

/** The program itself. The `wrangler` command would start it in a second process. */
const entry = Path.join(folder, "node_modules/wrangler/wrangler-dist/cli.js")

/** Turns off telemetry, update checks and the download of the `cf` object. */
export const env = {
  WRANGLER_SEND_METRICS: "false",
  WRANGLER_SEND_ERROR_REPORTS: "false",
  WRANGLER_HIDE_BANNER: "true",
  CLOUDFLARE_CF_FETCH_ENABLED: "false"
}

export const dev = (file: string, port: number): ReadonlyArray<string> => [
  entry,
  ...`dev ${file} --ip 127.0.0.1 --port ${port} --compatibility-date 2026-01-01`.split(" ")
]

/** Installs Wrangler outside the source tree, unless it is already there. */
export const install = (): void => {
  if (Fs.existsSync(entry)) return
  const flags = ["--prefix", folder, "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
  execFileSync("npm", ["install", ...flags, `wrangler@${wranglerVersion}`], { stdio: ["ignore", "inherit", "inherit"] })
}
