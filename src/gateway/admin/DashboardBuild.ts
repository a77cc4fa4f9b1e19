/** Makes one file of the sources of the page: its script and style go into `Page.html`.
 *
 * Boundary: the project's build writes the result into the package; a node that runs in a checkout makes it when it is asked for. */
import * as Fs from "node:fs"
import * as Path from "node:path"

const bundle = async (folder: string): Promise<string> => {
  const { rolldown } = await import("rolldown")
  const build = await rolldown({
    input: Path.join(folder, "DashboardMain.ts"),
    platform: "browser",
    logLevel: "silent"
  })
  try {
    const { output: [{ code }] } = await build.generate({ format: "iife", minify: true })
    return code.trim()
  } finally {
    await build.close()
  }
}

/** Enough for a style sheet without texts that contain spaces in a row. */
const squeezed = (css: string): string =>
  css.replace(/\/\*[^]*?\*\//g, "").replace(/\s+/g, " ").replace(/ ?([{};,]) ?/g, "$1").replace(/: /g, ":").trim()

/** The page as one file. */
export const make = async (folder: string): Promise<string> => {
  const script = (await bundle(folder)).replaceAll("</script", "<\\/script").replaceAll("<!--", "<\\!--")
  const style = squeezed(Fs.readFileSync(Path.join(folder, "Page.css"), "utf8"))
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

/** The page as the sources are at this moment. */
export const current = (folder: string): Promise<string> => {
  const state = stateOf(folder)
  if (made?.state !== state) made = { state, html: make(folder) }
  return made.html
}
