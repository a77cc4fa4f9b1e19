/** Suggests a `Procfile` for an app in another language. A suggestion is only printed, and never runs. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as TextFile from "../os/text/TextFile.ts"
import { isFile, relativeTo } from "./FileTree.ts"

interface Hint {
  /** What to do before the command can run. */
  readonly setup?: string | undefined
  readonly command: string
}

const glob = (folder: string, pattern: string): ReadonlyArray<string> => Fs.globSync(pattern, { cwd: folder }).sort()

const textOf = (folder: string, name: string): string =>
  isFile(Path.join(folder, name)) ? TextFile.readSync(Path.join(folder, name)) ?? "" : ""

const forGo = (folder: string): Hint => {
  const [program, ...others] = glob(folder, "bin/*")
  if (program !== undefined) return { command: others.length === 0 ? Path.basename(program) : "COMMAND" }
  // `go build` names a program after its module, without a major version.
  const [, module] = /^module\s+(?:\S*?\/)??([^\s/]+)(?:\/v\d+)?\s*$/m.exec(textOf(folder, "go.mod")) ?? []
  const isMain = glob(folder, "*.go").length > 0
  return { setup: "build it with `go build -o bin/ ./...`", command: isMain && module ? module : "COMMAND" }
}

const appVariable = /^(app|application)(?:: *\w+)? *= *[\w.]+\(/m

/** Finds a Python project's module that creates a web app, or the PHP file that answers `/`. */
export const findMain = (folder: string): string | undefined => {
  const isPython = glob(folder, "{requirements.txt,pyproject.toml,Pipfile}").length > 0
  const modules = isPython ? ["*.py", "{app,src}/{__init__,app,main}.py"].flatMap((each) => glob(folder, each)) : []
  const main = modules.find((name) => appVariable.test(textOf(folder, name))) ?? glob(folder, "{,public/}index.php")[0]
  return main && Path.join(folder, main)
}

const forPython = (folder: string, source: string): Hint => {
  const [environment] = glob(folder, "{.venv,venv}/bin").map((bin) => Path.dirname(bin))
  const has = (pattern: string): boolean =>
    environment !== undefined && glob(folder, `${environment}/${pattern}`).length > 0
  const text = textOf(folder, source)
  const isAsgi = /^\s*(?:from|import) (?:fastapi|starlette|quart|litestar)\b/m.test(text) ||
    (has("bin/uvicorn") && !/\bflask\b/.test(text))
  const server = isAsgi ? "uvicorn" : "gunicorn"
  const [django] = source === "manage.py" ? glob(folder, isAsgi ? "*/asgi.py" : "*/wsgi.py") : []
  const module = (django ?? source).replace(/(?:\/__init__)?\.py$/, "").replaceAll("/", ".")
  const factory = /^def create_app\(/m.test(text) ? "create_app()" : "app"
  const name = django === undefined ? appVariable.exec(text)?.[1] ?? factory : "application"
  const app = name.endsWith(")") ? `'${module}:${name}'` : `${module}:${name}`
  // Each client of Flask-SocketIO occupies a thread.
  const threads = /socketio/i.test(text) ? " --threads 100" : ""
  const packages = isFile(Path.join(folder, "requirements.txt")) ? "-r requirements.txt" : "."
  const setup = environment === undefined
    ? `python3 -m venv .venv && .venv/bin/pip install ${packages} ${server}`
    : `${environment}/bin/pip install ${server}`
  return {
    setup: has(`bin/${server}`) ? undefined : `run \`${setup}\``,
    command: isAsgi ? `uvicorn ${app} --host $HOST --port $PORT` : `gunicorn ${app} --bind $HOST:$PORT${threads}`
  }
}

const hintFor = (folder: string, source = ""): Hint => {
  if (isFile(Path.join(folder, "go.mod"))) return forGo(folder)
  if (source.endsWith(".py")) return forPython(folder, relativeTo(folder, source))
  if (!source.endsWith(".php")) return { command: "COMMAND" }
  const root = Path.dirname(relativeTo(folder, source))
  const setup = "install PHP on every node (its built-in server ignores .htaccess)"
  return { setup, command: `php -S $HOST:$PORT${root === "." ? "" : ` -t ${root}`}` }
}

/** Returns the steps that run an app, as a clause. `source` is its main file. */
export const describe = (folder: string, source: string | undefined): string => {
  const { command, setup } = hintFor(folder, source)
  return `${setup === undefined ? "" : `${setup}, then `}add a Procfile with a line such as "web: ${command}"`
}
