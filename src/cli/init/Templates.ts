/** The starter functions of `shoal init`. Python and Go use Google's Functions Framework. */
import * as EffectTemplate from "./EffectTemplate.ts"
import * as EnvTypes from "./EnvTypes.ts"
import * as NotesTemplate from "./NotesTemplate.ts"
import * as ProjectTemplate from "./ProjectTemplate.ts"

export const names = ["typescript", "python", "go", "effect", "project", "notes"] as const
export type Name = typeof names[number]

export interface Template {
  readonly files: Readonly<Record<string, string>>
  /** The fields of `function.json`, apart from the name. */
  readonly fields: object
  /** The command that installs or builds it. */
  readonly setup?: string
  /** Whether it has tests, which need Shoal as a package. */
  readonly hasTests?: boolean
  /** For a project: the function to try. `fields` are then the defaults in `shoal.json`. */
  readonly member?: string
  /** The path to try. */
  readonly path?: string
}

const typescript = `export default (request: Request): Response => {
  const name = new URL(request.url).searchParams.get("name") ?? "world"
  return new Response(\`Hello, \${name}!\\n\`)
}
`

const python = `import functions_framework


@functions_framework.http
def hello(request):
    name = request.args.get("name", "world")
    return f"Hello, {name}!\\n", {"Content-Type": "text/plain; charset=utf-8"}
`

const go = `package main

import (
	"cmp"
	"fmt"
	"log"
	"net/http"
	"os"

	"github.com/GoogleCloudPlatform/functions-framework-go/funcframework"
	"github.com/GoogleCloudPlatform/functions-framework-go/functions"
)

func hello(w http.ResponseWriter, r *http.Request) {
	fmt.Fprintf(w, "Hello, %s!\\n", cmp.Or(r.URL.Query().Get("name"), "world"))
}

func main() {
	functions.HTTP("hello", hello)
	log.Fatal(funcframework.StartHostPort(os.Getenv("HOST"), os.Getenv("PORT")))
}
`

const goModule = `module function

go 1.22

require github.com/GoogleCloudPlatform/functions-framework-go v1.9.2
`

const json = (value: object): string => `${JSON.stringify(value, undefined, 2)}\n`

/** Shoal is not among the dependencies, because it is not in the npm registry. */
const packageFiles = (test: string, devDependencies?: object, dependencies?: object): Template["files"] => ({
  ".gitignore": "node_modules\n",
  "package.json": json({
    private: true,
    type: "module",
    scripts: { typecheck: "tsc", test },
    dependencies,
    devDependencies: { "@types/node": ">=26", typescript: ">=5.9", ...devDependencies }
  }),
  "tsconfig.json": json({
    compilerOptions: {
      target: "esnext",
      module: "nodenext",
      types: ["node"],
      strict: true,
      noEmit: true,
      allowImportingTsExtensions: true,
      resolveJsonModule: true,
      skipLibCheck: true
    }
  })
})

export const all: Readonly<Record<Exclude<Name, "notes">, Template>> = {
  typescript: { files: { "index.ts": typescript }, fields: { main: "index.ts" } },
  effect: {
    files: {
      "index.ts": EffectTemplate.code,
      "index.test.ts": EffectTemplate.test,
      ...packageFiles("vitest run", { "@effect/vitest": "^4.0.5", vitest: "^5.1.1" }, { effect: "^4.1.0" })
    },
    fields: { main: "index.ts", kv: ["DATA"] },
    hasTests: true,
    path: "/ada"
  },
  project: {
    files: {
      "fns/hello/index.ts": typescript,
      [`fns/hello/${EnvTypes.fileName}`]: EnvTypes.format([new Map([["SHOAL_SERVER", "string"]])]),
      "fns/visits/index.ts": ProjectTemplate.code,
      "fns/visits/function.json": `{ "kv": ["STATS"] }\n`,
      [`fns/visits/${EnvTypes.fileName}`]: EnvTypes.format([
        new Map([["SHOAL_SERVER", "string"], ["STATS", "Kv.Transactional"]])
      ]),
      "test/visits.test.ts": ProjectTemplate.test,
      ...packageFiles("node --test")
    },
    fields: {},
    hasTests: true,
    member: "visits"
  },
  python: {
    files: { "main.py": python, "requirements.txt": "functions-framework==3.*\n" },
    fields: { command: "functions-framework --target hello --host $HOST --port $PORT" },
    setup: "python3 -m venv .venv && .venv/bin/pip install -r requirements.txt"
  },
  go: {
    files: { "main.go": go, "go.mod": goModule },
    fields: { command: "bin/server", env: { FUNCTION_TARGET: "hello" } },
    setup: "go mod tidy && CGO_ENABLED=0 go build -o bin/server ."
  }
}

/** `root` is the directory of Shoal's package. */
export const load = (name: Name, root: string): Template =>
  name === "notes" ? { ...NotesTemplate.read(root), hasTests: true } : all[name]
