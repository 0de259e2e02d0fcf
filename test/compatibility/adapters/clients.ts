/**
 * Gives current components a current API client. The release's tests pass their own, which may lack methods, and whose
 * errors are instances of other classes.
 */
import { type ApiClient, type ConnectOptions, connect } from '../../../lib/client/client.ts'

type Connect = (options: ConnectOptions) => object

const optionsByClient = new WeakMap<object, ConnectOptions>()

/** Wraps the release's `connect`. */
export function recordConnections(connectReleased: Connect): Connect {
  return (options) => {
    const client = connectReleased(options)
    optionsByClient.set(client, options)
    return client
  }
}

/** Calls `run` with a client that has the server and the credentials of `released`. */
export async function withCurrentClient(released: object, run: (client: ApiClient) => Promise<void>): Promise<void> {
  const options = optionsByClient.get(released)
  if (options === undefined)
    throw new Error('the test passes a client that "connect" did not create; extend this adapter')
  const client = connect(options)
  try {
    await run(client)
  } finally {
    await client.close()
  }
}
