/** `--console-listen`: the shared console that `server` and `up` run next to the API server. */
import type { Logger } from 'pino'
import { parseListen } from '../../api-server/address.ts'
import type { ApiServer } from '../../api-server/main.ts'
import { type OidcFlags, resolveOidcFlags } from './oidc-flags.ts'
import type { ListenFlags } from './server-flags.ts'

/** Subject alternative names for the server certificate, including the console's. */
export function certificateNamesOf({ tlsSan = [], consoleListen, consoleOrigin }: ListenFlags): readonly string[] {
  if (consoleListen === undefined) return tlsSan
  const { host } = parseListen(consoleListen)
  const listens = host === '0.0.0.0' || host === '::' ? [] : [host]
  return [
    ...tlsSan,
    ...listens,
    ...(consoleOrigin ? [new URL(consoleOrigin).hostname.replace(/^\[(.*)\]$/, '$1')] : []),
  ]
}

/**
 * Prints the console's URL, or the error if it fails to start; the server runs either way. Returns a function that
 * stops it.
 */
export async function openSharedConsole(
  flags: ListenFlags & OidcFlags & { readonly dataDir: string },
  server: ApiServer,
  log: Logger,
  print: (line: string) => void,
): Promise<() => Promise<void>> {
  const { consoleListen: listen, consoleOrigin: origin, dataDir } = flags
  if (listen === undefined) return async () => {}
  try {
    const { startSharedConsole } = await import('../console/server/shared.ts')
    const { url, close } = await startSharedConsole({
      listen,
      origin,
      server,
      dataDir,
      log,
      openId: (await resolveOidcFlags(flags)).oidc,
    })
    print(`console for others: ${origin ?? url}`)
    return close
  } catch (error) {
    print(`Cannot start the shared console: ${(error as Error).message}.`)
    return async () => {}
  }
}
