/** Lists every program that a recorded release runs differently from this one, grouped by the reason. */

const startScript =
  "login-wrapper generator-layout script-arguments npm-variables prestart two-commands preload package-program"
const projectFiles = "default-directory glob workspace"

export const byRelease: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "0.2.0": {
    "It did not run the start script.": startScript,
    "It did not deploy the whole project.": projectFiles,
    "It served the first port that was opened.": "metrics-port fixed-port-first",
    "It bundled every function, which changes how modules load.":
      "route-directory route-with-package commonjs-plugins template-import package-from-config require-cache " +
      "sloppy-mode class-names decorators",
    "It ran every function in a thread, in the node's working directory.":
      "state-file sqlite-file sqlite-first sqlite-second chdir empty-directory shell-script time-zone express-views " +
      "working-directory",
    "It did not set PORT, or run a module as the main module.":
      "port-variable require-main import-meta-main self-request socket-address cluster tcp-server private-backend " +
      "uncaught-listener sibling-directory urls statuses headers echo socket-timeout gzip fastify worker-port",
    "It had no domains, which set NODE_ENV.": "express-error",
    "It kept the escape for a carriage return in env files.": "env-file-escape",
    "It deployed the env files in a listed directory.": "listed-env-file"
  },
  "0.3.0": {
    "It did not run the start script.": startScript,
    "It did not deploy the whole project.": projectFiles,
    "It served the first port that was opened.": "metrics-port",
    "It broke the program, which works in 0.2.0.":
      "server-with-page main-guard mixed-module commonjs-import commonjs-variables development-server own-helper " +
      "event-parameter"
  },
  "0.8.0": {}
}
