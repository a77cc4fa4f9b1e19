/** The replicated catalog of deployed functions. `Node.layer` provides it.
 *
 * Writes are forwarded to the master. Lookups read the local records first. If a function is not found there, the node
 * checks with the master and two other nodes before reporting that it does not exist. */
export {
  Catalog,
  type Deployment,
  FeatureUnavailable,
  type FunctionRecord,
  Invalid,
  NoCopy,
  NotDurable,
  NotErased,
  NotFound,
  type Options,
  type Staged,
  type Stamp,
  type Warm
} from "./Catalog.ts"
