/** The `shoal/testing` entry point: a simulator for the membership protocol, plus a simulated cluster, network and disk
 * for testing your own layers. */
export * as SimDisk from "./SimDisk.ts"
export * as SimNet from "./SimNet.ts"
export * as Latency from "./simulator/Latency.ts"
export * as Measures from "./simulator/Measures.ts"
export * as Plan from "./simulator/Plan.ts"
export * as Report from "./simulator/Report.ts"
export * as Series from "./simulator/Series.ts"
export * as Simulation from "./simulator/Simulation.ts"
export * as Statistics from "./simulator/Statistics.ts"
export * as Trial from "./simulator/Trial.ts"
export * as TestCluster from "./TestCluster.ts"
export * as World from "./World.ts"
