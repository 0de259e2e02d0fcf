/** `flotilla notify`: commands for NotificationReceivers. */
import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'

export function addNotifyCommands(program: Command, io: Io): void {
  const notify = program.command('notify').description('send problems and OS update results to a chat or a webhook')
  const add = (verb: 'add' | 'test' | 'remove', description: string, examples = [`flotilla notify ${verb} chat`]) =>
    withExamples(withKubeconfig(notify.command(verb).description(description)), examples)
      .argument('<name>', 'name of the receiver')
      .action((name, options) => {
        // Removes the URLs from the process list.
        if (io === processIo) process.title = `flotilla notify ${verb}`
        return runClient(io, options, async (session) => (await import('./receivers.ts'))[verb](session, name, options))
      })
  const formats = ['json', 'slack', 'ntfy', 'alertmanager']
  add('add', 'add a receiver, or replace all settings of an existing one', [
    'FLOTILLA_NOTIFY_URL=$(cat webhook.txt) flotilla notify add chat --format slack --fleet-name production',
    'flotilla notify add phone --format ntfy --url https://ntfy.sh/TOPIC --heartbeat-url https://hc-ping.com/UUID',
    'flotilla notify add alerts --format alertmanager --url https://alerts.internal:9093 --ca-bundle ca.pem',
  ])
    .option('--url <url>', 'where to send messages (default: $FLOTILLA_NOTIFY_URL)')
    .addOption(new Option('--format <format>', 'format of the requests').choices(formats).default('json'))
    .option('--after <duration>', 'how long a problem must last before it is sent', '1m')
    .option('--fleet-name <name>', 'name of this fleet in messages (default: "fleet-" and a unique ID)')
    .option('--ca-bundle <file>', 'PEM file with private CAs to trust for both URLs, besides the public ones')
    .option('--weekly-summary', 'send the notices and the age of each backup, now and every 7 days')
    .option('--include-logs', 'include the last log lines, which may contain secrets')
    .option(
      '--heartbeat-url <url>',
      'called every minute while problems can be detected and delivered (default: $FLOTILLA_HEARTBEAT_URL)',
    )
  withExamples(withKubeconfig(notify.command('list')), ['flotilla notify list'])
    .description('list the receivers with the results of their last requests')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json', 'yaml', 'name']))
    .action(async (options) => {
      const { get } = await import('../objects/get.ts')
      await runClient(io, options, (session) => get(session, ['notificationreceivers.flotilla.dev'], options))
    })
  add('test', 'have the server send a test message, and wait for the result')
  add('remove', 'delete a receiver with its URLs and its queue')
}
