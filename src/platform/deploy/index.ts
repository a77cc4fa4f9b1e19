/** `shoal/deploy`: bundles and deploys functions from a program that embeds a node. It is a separate entry point, because
 * it loads the bundler, which is a native module. */

// Deploying

/** Bundles and deploys a file from a program that embeds a node. */
export * as Deploy from "./Deploy.ts"
