/** `flotilla set`: the settings of applications and namespaces that the production checklist asks for. */
import type { Command } from 'commander'
import { withNamespace } from '../client/namespace-options.ts'
import { runClient, withExamples, withKubeconfig } from '../client/session.ts'
import type { Io } from '../terminal/io.ts'
import type { Settings } from './plan.ts'

export function addSetCommands(program: Command, io: Io): void {
  const set = program
    .command('set')
    .summary("set an application's requests, limits, replicas and more")
    .description(
      'Changes objects in the fleet. Make the same change in your manifests, because applying them can revert it.',
    )
  const addSetting = (name: string, description: string, example: string): Command =>
    withExamples(withNamespace(withKubeconfig(set.command(name))), [`flotilla set ${name} ${example}`])
      .description(description)
      .argument('<application>', 'a unit, or KIND/[NAMESPACE/]NAME of a Deployment, StatefulSet or DaemonSet')

  addSetting(
    'application',
    'change several settings with one rollout',
    'deployment/shop --cpu 100m --memory 128Mi --probe-port 8080 --spread --replicas 2',
  )
    .option('--cpu <cores>', 'CPU request, such as 100m or 2')
    .option('--memory <bytes>', 'memory request, such as 128Mi')
    .option('--probe-port <port>', 'number or name of the TCP port for the readiness probe')
    .option('--probe-path <path>', 'probe with an HTTP request for this path (default: only connect)')
    .option('-c, --container <name>', 'container to change (default: as for "set requests" and "set probe")')
    .option('--spread', 'prefer a different machine for each replica')
    .option('--replicas <count>', "number of replicas, or the minimum of the application's autoscaler")
    .option('--max-unavailable <count>', 'number or percentage of replicas that drains may stop at once')
    .option('--failover <mode>', 'for a unit: reschedule, exclusive or none')
    .action((word, options) => change(io, options, word, options))
  addSetting(
    'requests',
    'set the resources that the scheduler reserves; pods are replaced',
    'deployment/shop --cpu 100m --memory 128Mi',
  )
    .option('--cpu <cores>', 'such as 100m or 2')
    .option('--memory <bytes>', 'such as 128Mi')
    .option('-c, --container <name>', 'container to change (default: the only one, or those without that request)')
    .action((word, options) => change(io, options, word, options))
  addSetting('probe', 'set the readiness probe; pods are replaced', 'deployment/shop --port 8080 --path /healthz')
    .requiredOption('--port <port>', 'number or name of a TCP port')
    .option('--path <path>', 'send an HTTP request for this path (default: only connect)')
    .option('-c, --container <name>', 'container to change (default: the one with the port, or the first)')
    .action((word, options) =>
      change(io, options, word, { probePort: options.port, probePath: options.path, container: options.container }),
    )
  addSetting('replicas', "set the number of replicas, or the minimum of the application's autoscaler", 'web@.service 3')
    .argument('<count>', 'number of replicas')
    .action((word, replicas, options) => change(io, options, word, { replicas }))
  addSetting('spread', 'prefer a different machine for each replica; pods are replaced', 'deployment/shop').action(
    (word, options) => change(io, options, word, { spread: true }),
  )
  addSetting('budget', 'create or change the PodDisruptionBudget', 'deployment/prod/shop')
    .option('--max-unavailable <count>', 'number or percentage of replicas that drains may stop at once', '1')
    .action((word, options) => change(io, options, word, options))
  addLimits(set, io)
  addFailover(set, io)
  addIsolation(set, io)
}

async function change(
  io: Io,
  options: Parameters<typeof runClient>[1],
  word: string,
  settings: Settings,
): Promise<void> {
  await runClient(io, options, async (session) =>
    (await import('./applications.ts')).setApplication(session, word, settings),
  )
}

function addLimits(set: Command, io: Io): void {
  const command = withNamespace(withKubeconfig(set.command('limits')))
    .summary("set an application's resource limits; pods are replaced")
    .description(
      'Sets the resource limits of a unit or a container. Pods are replaced, and a container without a request then requests its limit.',
    )
    .argument('<application>', 'a unit, or KIND/[NAMESPACE/]NAME of a Deployment, StatefulSet, DaemonSet or CronJob')
    .option('--cpu <cores>', 'such as 500m or 2')
    .option('--memory <bytes>', 'such as 512Mi')
    .option('--tasks <count>', 'for a unit: processes and threads')
    .option('--ephemeral-storage <bytes>', 'for a container: its writable layer, log and emptyDirs, such as 1Gi')
    .option('-c, --container <name>', 'container to change (default: the only one, or those without that limit)')
    .action((word, options) => change(io, options, word, { limits: options, container: options.container }))
  withExamples(command, [
    'flotilla set limits deployment/shop --memory 512Mi',
    'flotilla set limits worker.service --memory 256Mi --tasks 500',
  ])
}

function addFailover(set: Command, io: Io): void {
  const command = withKubeconfig(set.command('failover'))
    .description('set what happens to a unit when its machine is lost')
    .argument('<unit>', 'name of the unit')
    .argument('<mode>', 'reschedule, exclusive, or none, which keeps the unit with its state')
    .action((word, failover, options) => change(io, options, word, { failover }))
  withExamples(command, ['flotilla set failover db.service none'])
}

function addIsolation(set: Command, io: Io): void {
  const command = withKubeconfig(set.command('isolation'))
    .summary('enforce Pod Security and network policies in a namespace')
    .description(
      'Enforces the baseline Pod Security Standard, and lets pods accept connections only from their own namespace. The ports that an Ingress, a NodePort or a LoadBalancer publishes stay open; run it again after you change those. A stricter standard is kept, and a namespace with NetworkPolicies of its own gets no others.',
    )
    .argument('<namespace>', 'name of the namespace')
    .action((name, options) =>
      runClient(io, options, async (session) => (await import('./isolation.ts')).isolateNamespace(session, name)),
    )
  withExamples(command, ['flotilla set isolation team-a'])
}
