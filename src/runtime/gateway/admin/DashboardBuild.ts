/** Builds the dashboard into one HTML file, at package build time or on demand in a source checkout. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import type { Plugin } from "rolldown"

const bundle = async (folder: string, plugins: Array<Plugin>): Promise<string> => {
  const { rolldown } = await import("rolldown")
  const build = await rolldown({
    input: Path.join(folder, "DashboardMain.ts"),
    platform: "browser",
    plugins,
    logLevel: "silent"
  })
  try {
    const { output: [{ code }] } = await build.generate({ format: "iife", minify: true })
    return code.trim()
  } finally {
    await build.close()
  }
}

/** A naive CSS minifier that does not preserve whitespace inside strings. */
const minifyCss = (css: string): string =>
  css.replace(/\/\*[^]*?\*\//g, "").replace(/\s+/g, " ").replace(/ ?([{};,]) ?/g, "$1").replace(/: /g, ":").trim()

export const make = async (folder: string, plugins: Array<Plugin> = []): Promise<string> => {
  const script = (await bundle(folder, plugins)).replaceAll("</script", "<\\/script").replaceAll("<!--", "<\\!--")
  const style = minifyCss(Fs.readFileSync(Path.join(folder, "Page.css"), "utf8"))
  const html = Fs.readFileSync(Path.join(folder, "Page.html"), "utf8").replace(/<!--[^]*?-->\n?/g, "").replace(
    /\n\s*/g,
    "\n"
  )
  return html.replace("<style></style>", () => `<style>${style}</style>`)
    .replace("<script></script>", () => `<script>${script}</script>`)
}

const stateOf = (folder: string): string =>
  Fs.readdirSync(folder).map((name) => `${name} ${Fs.statSync(Path.join(folder, name)).mtimeMs}`).join()

let made: { readonly state: string; readonly html: Promise<string> } | undefined

/** Returns the cached build, rebuilding it if a source file has changed. */
export const current = (folder: string): Promise<string> => {
  const state = stateOf(folder)
  if (made?.state !== state) made = { state, html: make(folder) }
  return made.html
}
