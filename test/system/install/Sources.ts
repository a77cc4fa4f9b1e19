/** Checks that the installed library's stack traces and declarations lead to the source that it includes. */
import * as Assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { SourceMap } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import * as Installed from "../../tools/Installed.ts"

/** A mistake with each entry point, and a source file that its trace must name. */
const mistakes = {
  "library/swim/Member.ts": `import { Member } from "shoal"; Member.compareRun()`,
  "sdk/kv/Kv.ts": `import { Kv } from "shoal/kv"; await Kv.open("DATA").get("key")`,
  "platform/deploy/Deploy.ts": `import { Effect } from "effect"; import { Deploy } from "shoal/deploy"
    await Effect.runPromise(Deploy.file(undefined, null))`,
  "testing/functions/Versions.ts": `import { TestFunctions } from "shoal/testing"
    await TestFunctions.start({ app: { handler: () => new Response(), schedule: "sometimes" } })`
}

const maxLineLength = 200

export const checkErrors = async (parent: string): Promise<void> => {
  const cwd = Path.join(parent, "sources")
  const installed = Installed.addTo(cwd)
  for (const [file, code] of Object.entries(mistakes)) {
    Fs.writeFileSync(Path.join(cwd, "mistake.js"), code)
    const run = (...flags: ReadonlyArray<string>): string =>
      spawnSync(process.execPath, [...flags, "mistake.js"], { cwd, encoding: "utf8" }).stderr.replaceAll(installed, "")

    const plain = run()
    Assert.match(plain, /\/dist\/lib\/[A-Z]\w+-[\w-]+\.js:\d+/)
    Assert.ok(plain.split("\n").every((line) => line.length <= maxLineLength), plain)

    const mapped = run("--enable-source-maps")
    Assert.ok(mapped.includes(`/dist/src/${file}:`), mapped)
  }
}

/** Follows the name of each top-level declaration, as "go to definition" does. */
export const checkDeclarations = (installed: string): void => {
  const read = (path: string): string => Fs.readFileSync(Path.join(installed, path), "utf8")
  const declared = /^export (?:declare )?(?:abstract )?(?:const|class|function|interface|type) (?=([\w$]+))/
  let count = 0

  for (const file of Fs.globSync("dist/**/*.d.ts", { cwd: installed, exclude: ["dist/src"] })) {
    const map = new SourceMap(JSON.parse(read(`${file}.map`)))
    const source = read(Path.join(Path.dirname(file), map.payload.sources[0] ?? "")).split("\n")
    for (const [line, text] of read(file).split("\n").entries()) {
      const [start, name] = declared.exec(text) ?? []
      if (start === undefined || name === undefined) continue

      const { originalColumn = 0, originalLine = 0 } = map.findEntry(line, start.length) as Record<string, number>
      Assert.ok(source[originalLine]?.startsWith(name, originalColumn), `${file}: ${name}`)
      count++
    }
  }
  Assert.ok(count > 500, `only ${count} declarations were found`)
}
