/** `flotilla ingress dns`: the host names whose A records follow the healthy proxies. */
import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../../client/session.ts'
import type { Io } from '../../terminal/io.ts'
import { jsonOutputOption } from '../../terminal/options.ts'

export function addDnsCommands(ingress: Command, io: Io): void {
  const dns = ingress.command('dns').description('keep the A records of host names pointed at the healthy proxies')
  withExamples(dns, [
    'flotilla ingress dns status',
    'flotilla ingress dns set-address host1 203.0.113.7',
    'flotilla ingress dns remove shop.example',
  ])
  const rfc2136 = new Option('--rfc2136 <host[:port]>', 'send dynamic updates to this DNS server')
  const add = withKubeconfig(
    dns.command('add').description('maintain the A records of names, or change their settings'),
  )
    .argument('<names...>', 'host names or wildcards')
    .option('--zone <zone>', 'zone that contains the names (default: discovered from the provider)')
    .addOption(rfc2136.conflicts(['cloudflare', 'cloudflareApi']))
    .option('--cloudflare', "update the records through Cloudflare's API")
    .option('--cloudflare-api <url>', "URL of Cloudflare's API, if it is not the public one")
    .option(
      '--key-file <file>',
      "file with the TSIG key or API token, or - for standard input (default: the ACME zone's)",
    )
    .option('--ttl <seconds>', 'TTL of the records (default: 60)')
    .option('--private', 'also publish private addresses, for an internal zone')
    .option('--no-private', 'undo --private')
    .option('--take-over', 'take the names from another fleet, such as the one that this fleet was restored from')
    .option('--timeout <duration>', 'how long to wait for the records of each name; 0 means no limit', '2m')
    .action((names, options) =>
      runClient(io, options, async (session) => (await import('./add.ts')).addNames(session, names, options)),
    )
  withExamples(add, [
    'flotilla ingress dns add shop.example --cloudflare --key-file token',
    "flotilla ingress dns add '*.lan.example' --rfc2136 10.0.0.53 --key-file tsig.key --private",
    'flotilla ingress dns add shop.example --take-over',
  ])
  withKubeconfig(dns.command('status').alias('list').description('show the names, their addresses and any failure'))
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./status.ts')).showNames(session, options)),
    )
  withKubeconfig(dns.command('remove').description('stop maintaining names; their A records stay'))
    .argument('<names...>', 'host names or wildcards')
    .action((names, options) =>
      runClient(io, options, async (session) => (await import('./remove.ts')).removeNames(session, names)),
    )
  withKubeconfig(dns.command('set-address').description('set the address to publish for a machine'))
    .argument('<machine>', 'name of the machine')
    .argument('<address>', 'IPv4 address at which clients reach it, or "none" for its own address')
    .action((machine, address, options) =>
      runClient(io, options, async (session) =>
        (await import('./set-address.ts')).setAddress(session, machine, address),
      ),
    )
}
