/** Commands that publish workloads: expose, ingress for the fleet's settings, and acme for automatic certificates. */
import { type Command, Option } from 'commander'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { appendFlagValue, jsonOutputOption } from '../terminal/options.ts'
import { addDnsCommands } from './dns/commands.ts'

export function addIngressCommands(program: Command, io: Io = processIo): void {
  addExpose(program, io)
  addIngress(program, io)
  addAcme(program, io)
}

function addExpose(program: Command, io: Io): void {
  const command = withKubeconfig(
    program
      .command('expose')
      .description('publish a unit, workload or Compose service on a host name and print its URL'),
  )
    .argument('<object>', 'unit/NAME, deployment/NAME, statefulset/NAME, or service/NAME of a Compose project')
    .requiredOption('--host <name>', 'host name to serve (repeatable)', appendFlagValue)
    .option('--port <port>', 'number or name of the port on which it listens (default: its only declared port)')
    .option('--path <prefix>', 'path prefix to route', '/')
    .option('--name <name>', "name of the Service and Ingress (default: derived from the object's name)")
    .option('-n, --namespace <name>', 'namespace of the workload, which is the project of a Compose service')
    .option('--tls-secret <name>', 'serve HTTPS with the certificate in this Secret')
    .option('--no-tls', 'serve only HTTP, even if automatic certificates are enabled')
    .option('--dry-run', 'validate the objects without changing anything')
    .option('--no-wait', 'return without checking that every proxy serves it')
    .option('--timeout <duration>', 'how long to wait for the proxies; 0 means no limit', '1m')
    .addOption(new Option('-o, --output <format>', 'print the objects instead of the URL').choices(['yaml', 'json']))
    .action((object, options) =>
      runClient(io, options, async (session) => (await import('./expose.ts')).expose(session, object, options)),
    )
  withExamples(command, [
    'flotilla expose unit/web.service --host shop.example --port 8080',
    'flotilla expose deployment/shop -n shop --host shop.example --host www.shop.example',
    'flotilla expose service/wordpress -n blog --host blog.example --port 80',
    'flotilla expose deployment/api --host shop.example --path /api --dry-run -o yaml',
  ])
}

function addIngress(program: Command, io: Io): void {
  const ingress = program.command('ingress').description("configure the fleet's ingress controller")
  const addClass = withKubeconfig(ingress.command('add-class').description('also serve the Ingresses of another class'))
    .argument('<name>', 'name of the class; "nginx" gets the defaults of ingress-nginx')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./settings.ts')).addClass(session, name)),
    )
  withExamples(addClass, ['flotilla ingress add-class nginx'])
  const trust = withKubeconfig(ingress.command('trust').description('show or set the proxies in front of the fleet'))
    .option('--forwarded-headers <ranges>', 'believe X-Forwarded-* from these comma-separated CIDR ranges, or "none"')
    .option('--proxy-protocol <ranges>', 'require the PROXY protocol from these ranges, or "none"')
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./settings.ts')).trustProxies(session, options)),
    )
  withExamples(trust, [
    'flotilla ingress trust --forwarded-headers 173.245.48.0/20,2400:cb00::/32',
    'flotilla ingress trust --proxy-protocol 10.0.0.2',
  ])
  addMachineChoice(ingress, io)
  addDnsCommands(ingress, io)
}

function addMachineChoice(ingress: Command, io: Io): void {
  const addVerb = (verb: string, description: string): Command =>
    withKubeconfig(ingress.command(verb).description(description))
      .argument('<machines...>', 'names of the machines')
      .option('--timeout <duration>', 'how long to wait for their agents; 0 means no limit', '30s')
  const exclude = addVerb(
    'exclude',
    'keep the proxy off machines, and leave their ports 80 and 443 to other programs',
  ).action((names, options) =>
    runClient(io, options, async (session) => (await import('./machines.ts')).excludeMachines(session, names, options)),
  )
  withExamples(exclude, ['flotilla ingress exclude mail-1'])
  const include = addVerb('include', 'undo an exclusion, and take ports that another program has released')
    .option('--ignore-firewall', 'do not report that the host firewall blocks the ports')
    .action((names, options) =>
      runClient(io, options, async (session) =>
        (await import('./machines.ts')).includeMachines(session, names, options),
      ),
    )
  withExamples(include, ['flotilla ingress include web-1 web-2'])
}

function addAcme(program: Command, io: Io): void {
  const acme = program.command('acme').description('configure automatic HTTPS certificates for Ingresses')
  const enable = withKubeconfig(
    acme.command('enable').description("order certificates from an ACME server, accepting the CA's terms of service"),
  )
    .requiredOption('--directory <url>', "URL of the CA's ACME directory")
    .option('--email <address>', 'contact address of the account')
    .option('--ca-bundle <file>', 'PEM file with the CAs to trust for a private ACME server')
    .option('--eab-key-id <id>', 'key ID, if the CA requires external account binding')
    .option('--eab-key-file <file>', 'file with the HMAC key of the binding, or - for standard input')
    .action((options) =>
      runClient(io, options, async (session) => (await import('./acme.ts')).enableAcme(session, options)),
    )
  withExamples(enable, [
    'flotilla acme enable --directory https://ca.example/directory --email ops@shop.example',
    'flotilla acme enable --directory https://10.0.0.5:14000/dir --email ops@shop.example --ca-bundle ca.pem',
    'flotilla acme enable --directory https://ca.example/directory --eab-key-id kid-1 --eab-key-file eab.key',
  ])
  withExamples(acme, ['flotilla acme status', 'flotilla acme status -o json', 'flotilla acme disable'])
  addZone(acme, io)
  withKubeconfig(acme.command('disable').description('stop ordering and renewing; certificates are kept')).action(
    (options) => runClient(io, options, async (session) => (await import('./acme.ts')).disableAcme(session)),
  )
  withKubeconfig(acme.command('status').description('show the settings and the state of each certificate'))
    .option('-n, --namespace <name>', 'show only the certificates of this namespace')
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./acme-status.ts')).showAcme(session, options)),
    )
}

function addZone(acme: Command, io: Io): void {
  const zone = acme.command('zone').description('configure the DNS zones whose hosts are validated with DNS-01')
  withExamples(zone, ['flotilla acme zone list', 'flotilla acme zone remove shop.example'])
  const list = (text: string, before: string[] = []) => [...before, ...text.split(/[\s,]+/).filter(Boolean)]
  const cloudflare = ['cloudflare', 'cloudflareApi']
  const set = withKubeconfig(
    zone.command('set <zone>').alias('add').description('add a zone, or change the given settings'),
  )
    .option('--namespaces <names>', 'the only namespaces that may order in the zone, comma-separated, or *', list)
    .addOption(new Option('--rfc2136 <host[:port]>', 'send dynamic updates to this DNS server').conflicts(cloudflare))
    .option('--cloudflare', "update the zone through Cloudflare's API")
    .option('--cloudflare-api <url>', "URL of Cloudflare's API, if it is not the public one")
    .addOption(
      new Option('--delegated', 'follow CNAME records into another zone instead of updating this one').conflicts([
        'rfc2136',
        'keyFile',
        ...cloudflare,
      ]),
    )
    .option('--key-file <file>', 'file with the TSIG key or the API token, or - for standard input')
    .option('--nameservers <servers>', "servers to check for the records, comma-separated (default: the zone's)", list)
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./acme-zones.ts')).setZone(session, name, options)),
    )
  withExamples(set, [
    'flotilla acme zone set shop.example --namespaces shop --rfc2136 10.0.0.53 --key-file tsig.key',
    'flotilla acme zone set shop.example --namespaces shop,blog --cloudflare --key-file token',
    'flotilla acme zone set blog.example --namespaces blog --delegated',
  ])
  withKubeconfig(zone.command('list').description('list the zones, without their keys'))
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./acme-zones.ts')).listZones(session, options)),
    )
  withKubeconfig(zone.command('remove <zone>').description('remove a zone and its key')).action((name, options) =>
    runClient(io, options, async (session) => (await import('./acme-zones.ts')).removeZone(session, name)),
  )
}
