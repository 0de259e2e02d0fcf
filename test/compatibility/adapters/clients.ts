/**
 * Gives current components a current API client. The release's tests pass their own, which may lack methods, and whose
 * errors are instances of other classes.
 */
import { type ApiClient, type ConnectOptions, connect } from '../../../lib/client/client.ts'

type Connect = (options: ConnectOptions) => object

interface Connection {
  readonly options: ConnectOptions
  /** The client's methods, before a test can replace any. */
  readonly methods: ReadonlySet<unknown>
}

const connections = new WeakMap<object, Connection>()

/** Wraps the release's `connect`. */
export function recordConnections(connectReleased: Connect): Connect {
  return (options) => {
    const client = connectReleased(options)
    connections.set(client, { options, methods: new Set(Object.values(client)) })
    return client
  }
}

/**
 * Calls `run` with a client that has the server and the credentials of `released`, and the methods that the test has
 * replaced in order to observe the component.
 */
export async function withCurrentClient(released: object, run: (client: ApiClient) => Promise<void>): Promise<void> {
  const connection = connections.get(released)
  if (connection === undefined)
    throw new Error('the test passes a client that "connect" did not create; extend this adapter')
  const replaced = Object.entries(released).filter(([, method]) => !connection.methods.has(method))
  const client: ApiClient = { ...connect(connection.options), ...Object.fromEntries(replaced) }
  try {
    await run(client)
  } finally {
    await client.close()
  }
}
