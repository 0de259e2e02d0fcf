/** `flotilla console`: serves the web console on loopback, using the credentials of a kubeconfig. */

import { aborted } from '../../../lib/time/clock.ts'
import { type KubeconfigChoice, kubeconfigPaths } from '../../cli/client/kubeconfig.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { requestLink } from './link-socket.ts'
import { startConsole } from './loopback.ts'
import { createFileSource } from './upstream.ts'

export interface ConsoleFlags extends KubeconfigChoice {
  readonly port?: number
}

export async function serveConsole(
  { port, ...choice }: ConsoleFlags,
  { env, signal, print }: CommandContext,
): Promise<void> {
  const paths = kubeconfigPaths(choice, env)
  const known = port === undefined ? await requestLink(paths[0]) : undefined
  if (known !== undefined)
    return print(`console: ${known}\nThis single-use link opens the console of the running "flotilla up".`)
  const source = createFileSource(paths)
  const running = await startConsole({ source, port })
  try {
    await print(`console: ${running.createLink()}`)
    await print('This single-use link grants the permissions of this kubeconfig. Press Ctrl-C to stop the console.')
    await aborted(signal)
  } finally {
    await running.close()
  }
}
