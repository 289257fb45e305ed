/** A problem in the application's sources, as opposed to a fault of the build tool. */
export class BuildError extends Error {
  override name = "BuildError";
}
