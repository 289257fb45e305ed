import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";

/**
 * Returns a loopback address that stays reserved until this process exits, even while its node is down.
 *
 * An accepted connection outlives its listener, and keeps the kernel from assigning the port to another socket. A node
 * can still listen there, because it names the port and sets SO_REUSEADDR.
 */
export async function reserveAddress(): Promise<string> {
  const listener = createServer().listen(0, "127.0.0.1");
  await once(listener, "listening");
  const { address, port } = listener.address() as AddressInfo;
  connect(port, address).unref();
  const [accepted] = (await once(listener, "connection")) as [Socket];
  accepted.unref();
  listener.close();
  return `${address}:${port}`;
}
