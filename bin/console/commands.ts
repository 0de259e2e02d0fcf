import { type Command, InvalidArgumentError } from 'commander'
import { runLocalCommand, withExamples, withKubeconfig } from '../cli/client/session.ts'
import type { Io } from '../cli/terminal/io.ts'
import type { ConsoleFlags } from './server/command.ts'

export function addConsoleCommand(program: Command, io: Io): void {
  const command = withKubeconfig(program.command('console'))
    .summary('open the web console')
    .description(
      'Serve the web console on this host with the permissions of the kubeconfig, and print a single-use sign-in link. Runs until you press Ctrl-C.',
    )
    .option(
      '--port <port>',
      'port to listen on at 127.0.0.1 (default: 8420, or a free port if that is in use)',
      parsePort,
    )
    .action(async (flags: ConsoleFlags) => {
      const { serveConsole } = await import('./server/command.ts')
      await runLocalCommand(io, (context) => serveConsole(flags, context))
    })
  withExamples(command, [
    'flotilla console                                     print a link to open in a browser',
    'flotilla console --kubeconfig anna.kubeconfig        act as another user',
    'ssh -L 8420:127.0.0.1:8420 m1 flotilla console       use the console of a remote server',
  ])
}

function parsePort(text: string): number {
  const port = Number(text)
  if (/^\d+$/.test(text) && port <= 65_535) return port
  throw new InvalidArgumentError('expected a number from 0 (any free port) to 65535.')
}
