/** The starter functions of `shoal init`. Python and Go use Google's Functions Framework. */

export const names = ["typescript", "python", "go"] as const
export type Name = typeof names[number]

export interface Template {
  readonly files: Readonly<Record<string, string>>
  /** The fields of `function.json`, apart from the name. */
  readonly fields: object
  /** The command that installs or builds it. */
  readonly setup?: string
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

export const all: Readonly<Record<Name, Template>> = {
  typescript: { files: { "index.ts": typescript }, fields: { main: "index.ts" } },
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
