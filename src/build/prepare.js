/** npm runs this after `npm ci` in a clone, which starts from its sources and needs nothing more, and in the temporary clone
 * that it makes a package of when somebody installs a git URL. Only there is anything built: Node runs no TypeScript below
 * `node_modules`. This file is JavaScript, so that it also runs on an outdated Node. */
if (process.env._PACOTE_NO_PREPARE_ !== undefined) {
  // npm before release 12 links the temporary clone into the global folder, where it installs nothing to build with
  if (process.env.npm_config_global === "true") {
    process.stderr.write(
      "shoal: this npm cannot install a git URL globally; use npm 12, or install what `npm pack` makes of the URL: " +
        "npm install --global \"$(npm pack --silent GIT-URL)\"\n"
    )
    process.exit(1)
  }
  await import("./PackMain.ts")
}
