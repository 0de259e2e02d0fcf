/** `flotilla token`, `user` and `certs`. */

import { type Command, Option } from 'commander'
import { runClient, runLocalCommand, withExamples, withKubeconfig } from '../client/session.ts'
import { type Io, processIo } from '../terminal/io.ts'
import { configDirOption, dataDirOption, jsonOutputOption, serviceCidrOption } from '../terminal/options.ts'

export function addAccessCommands(program: Command, io: Io = processIo): void {
  addToken(program, io)
  addUser(program, io)
  addCerts(program, io)
}

function addToken(program: Command, io: Io): void {
  const token = program.command('token').description('manage the tokens that hosts use to join the fleet')
  withExamples(token, ['flotilla token create --uses 3', 'flotilla token list -o json', 'flotilla token delete 6w2cfb'])
  const create = withKubeconfig(token.command('create').description('create a token and print the join command'))
    .option(
      '--ttl <duration>',
      'lifetime of the token; 0 means it never expires; 24h by default with --bootstrap',
      '1h',
    )
    .option('--uses <count>', 'maximum number of hosts that can join with it (default: unlimited)')
    .option('--server', 'create a token for joining a server instead of a machine')
    .option('--url', 'print a single URL for "flotilla join URL" and cloud-configs')
    .option('--description <text>', 'purpose of the token')
    .addOption(
      new Option('--bootstrap', 'print a URL from which hosts form a new fleet; needs no server').conflicts([
        'uses',
        'server',
        'description',
      ]),
    )
    .option('--size <count>', 'with --bootstrap: the number of servers (default: 3)')
    .option('--peers <hosts>', 'with --bootstrap: comma-separated names or addresses of the future servers')
    .option('--discovery <url>', 'with --bootstrap: an etcd discovery URL, if the addresses are not known in advance')
    .addOption(
      serviceCidrOption('with --bootstrap: the Service IP range of the fleet (default: chosen by the first server)'),
    )
    .action((options, command: Command) => {
      if (!options.bootstrap) {
        const stray = ['size', 'peers', 'discovery', 'serviceCidr']
          .find((name) => options[name] !== undefined)
          ?.replace('Cidr', '-cidr')
        if (stray !== undefined) command.error(`error: --${stray} requires --bootstrap`)
        return runClient(io, options, async (session) => (await import('./tokens.ts')).createToken(session, options))
      }
      const ttl = command.getOptionValueSource('ttl') === 'default' ? undefined : options.ttl
      return runLocalCommand(io, async (session) =>
        (await import('./bootstrap-url.ts')).createBootstrapUrl({ ...options, ttl }, session),
      )
    })
  withExamples(create, [
    'flotilla token create',
    'flotilla token create --uses 3 --ttl 24h --description "rack 7"',
    'flotilla token create --server          for a second and third server',
    'flotilla token create --url             https://10.0.0.1:6443/#machine:…',
    'flotilla token create --bootstrap --size 3 --peers 10.0.0.1,10.0.0.2,10.0.0.3',
    'flotilla token create --bootstrap --size 3 --discovery https://discovery.example.com/TOKEN',
  ])
  withKubeconfig(token.command('list').description('list tokens, without their secrets'))
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./tokens.ts')).listTokens(session, options)),
    )
  withKubeconfig(token.command('delete').description('revoke a token; machines that joined with it are unaffected'))
    .argument('[id]', 'ID of the token')
    .option('--all', 'revoke all tokens')
    .action((id, options, command: Command) => {
      if ((id === undefined) !== (options.all === true))
        command.error('error: specify either the ID of a token or --all')
      return runClient(io, options, async (session) => {
        const { deleteAllTokens, deleteToken } = await import('./tokens.ts')
        return options.all ? deleteAllTokens(session) : deleteToken(session, id)
      })
    })
}

function addUser(program: Command, io: Io): void {
  const user = program.command('user').description('manage users and their credentials')
  withExamples(user, [
    'flotilla user create anna --role edit > anna.kubeconfig',
    'flotilla user list',
    'flotilla user remove anna',
  ])
  const create = withKubeconfig(user.command('create').description('create a user and print their kubeconfig'))
    .argument('<name>', 'letters, digits, and . _ @ + -')
    .requiredOption('--role <role>', 'a ClusterRole: view, edit, admin, cluster-admin, or one of your own')
    .option('-n, --namespace <name>', 'grant the role only in this namespace (default: in the whole fleet)')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./users.ts')).createUser(session, name, options)),
    )
  withExamples(create, [
    'flotilla user create anna --role edit > anna.kubeconfig',
    'flotilla user create shop-ci --role edit -n shop > ci.kubeconfig',
  ])
  withKubeconfig(user.command('list').description('list users and their roles'))
    .addOption(jsonOutputOption())
    .action((options) =>
      runClient(io, options, async (session) => (await import('./users.ts')).listUsers(session, options)),
    )
  withKubeconfig(user.command('remove').description("revoke a user's kubeconfig, bindings and requested tokens"))
    .argument('<name>', 'user name')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./users.ts')).removeUser(session, name)),
    )
  addUserRotate(user, io)
}

function addUserRotate(user: Command, io: Io): void {
  const rotate = withKubeconfig(user.command('rotate').description("replace a user's kubeconfig, and keep their roles"))
    .argument('[name]', 'user name')
    .option('--all', 'replace the kubeconfigs of all users; requires --output-dir')
    .option('--output-dir <dir>', 'write NAME.kubeconfig into this directory instead of printing it')
    .action((name, options, command: Command) => {
      if ((name === undefined) !== (options.all === true)) command.error('error: specify either a user name or --all')
      if (options.all && options.outputDir === undefined) command.error('error: --all requires --output-dir')
      return runClient(io, options, async (session) =>
        (await import('./users.ts')).rotateUsers(session, name, options.outputDir),
      )
    })
  withExamples(rotate, [
    'flotilla user rotate anna > anna.kubeconfig',
    'flotilla user rotate --all --output-dir kubeconfigs',
  ])
}

function addCerts(program: Command, io: Io): void {
  withExamples(program.command('certs'), ['flotilla certs', 'flotilla certs -o json'])
    .description("list this host's certificates and their expiry dates")
    .addOption(dataDirOption())
    .addOption(configDirOption())
    .addOption(jsonOutputOption())
    .action((options) =>
      runLocalCommand(io, async ({ print }) => {
        const { certificateTable, listCertificates } = await import('./certificates.ts')
        if (options.output === 'json') await print(JSON.stringify(await listCertificates(options), null, 2))
        else await print((await certificateTable(options)).trimEnd())
      }),
    )
}
