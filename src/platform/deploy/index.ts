/** `shoal/deploy`: bundles and deploys functions from a program that embeds a node. It is a separate entry point, because
 * it loads the bundler, which is a native module. */
export * as Deploy from "./Deploy.ts"
