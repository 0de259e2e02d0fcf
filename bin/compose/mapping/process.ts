/** Maps what a container runs: its image, arguments, environment, health check and hooks. Pure. */

import { IMAGE_HEALTH_CHECK } from '../../../crds/keys/workloads.ts'
import { configKey, environmentName } from '../../../crds/kubernetes/shared/names.ts'
import { type CommandKey, secretArgumentName } from '../../../lib/domain/workloads/secret-arguments.ts'
import { refreshIntervalMs } from '../images/pull-policy.ts'
import type { ComposeHook } from '../schema.ts'
import { type ContainerFields, type ServiceContext, type ServicePart, sortedEntries } from './context.ts'
import { parseDurationSeconds } from './duration.ts'
import { buildSecret, MAX_SECRET_BYTES } from './secrets.ts'

/** Docker's defaults. */
const STOP_SECONDS = 10
const HEALTH_DEFAULTS = { periodSeconds: 30, timeoutSeconds: 30, failureThreshold: 3 }

/** The container's variables. Substituted words may be passwords, and are added to keep them out of the pod's spec. */
type Environment = Map<string, string>

export function mapProcess(context: ServiceContext): ServicePart {
  const { service } = context
  const variables = sortedEntries(service.environment)
  const environment: Environment = new Map(
    variables.flatMap(([name, value]) => (value === null ? [] : [[name, value]])),
  )
  if (/^[/:]|[/:@]$/.test(service.image ?? ''))
    context.report.refuse('image', `"${service.image}" is incomplete; set the variables that it uses`)
  const command = mapCommand(context, environment)
  const health = mapHealthCheck(context, environment)
  const lifecycle = mapLifecycle(context, environment)
  const secret = mapEnvironment(context, environment)
  return {
    container: {
      ...mapImage(context),
      ...command,
      ...(service.working_dir && { workingDir: service.working_dir }),
      ...secret.container,
      ...health.container,
      ...lifecycle,
      ...(service.tty && { tty: true }),
      ...(service.stdin_open && { stdin: true }),
    },
    pod: {
      // With 0, the server would remove the pod while its container still gets traffic and writes to its volumes.
      terminationGracePeriodSeconds: Math.max(1, parseDurationSeconds(service.stop_grace_period) ?? STOP_SECONDS),
      enableServiceLinks: false,
      automountServiceAccountToken: false,
    },
    podAnnotations: health.podAnnotations ?? {},
    objects: secret.objects ?? [],
  }
}

function mapImage({ name, service, project, images }: ServiceContext): ContainerFields {
  const resolved = images.get(name)
  if (resolved !== undefined) return { image: resolved, imagePullPolicy: 'IfNotPresent' }
  const { image = `${project.name}-${name}`, pull_policy: policy = 'missing' } = service
  // Without a digest, only a container's start can renew the image.
  if (Number.isFinite(refreshIntervalMs(service))) return { image, imagePullPolicy: 'Always' }
  return { image, imagePullPolicy: policy === 'never' ? 'Never' : 'IfNotPresent' }
}

function mapCommand(context: ServiceContext, environment: Environment): ContainerFields {
  const { entrypoint, command } = context.service
  const clearsEntrypoint = entrypoint?.join('') === ''
  if (clearsEntrypoint && !command?.length)
    context.report.refuse('entrypoint', 'an empty entrypoint needs a command; add "command"')
  // Kubernetes expands $(NAME), and reduces $$ to $.
  const toArguments = (key: CommandKey, words: readonly string[]): string[] =>
    words.map((word, index) =>
      isSubstituted(context, word) ? hideWord(environment, key, index, word) : word.split('$').join('$$'),
    )
  const args = toArguments('command', command ?? [])
  if (clearsEntrypoint) return { command: args }
  return {
    ...(entrypoint && { command: toArguments('entrypoint', entrypoint) }),
    ...(args.length > 0 && { args }),
  }
}

function isSubstituted({ project, name }: ServiceContext, word: string): boolean {
  return project.substitutedWords.get(name)?.has(word) ?? false
}

function hideWord(environment: Environment, key: CommandKey, index: number, word: string): string {
  const variable = secretArgumentName(key, index)
  environment.set(variable, word)
  return `$(${variable})`
}

/** The shell itself reads a secret script from the environment, which works with every agent. */
function runInShell(environment: Environment, key: CommandKey, script: string, isSecret: boolean): string[] {
  if (!isSecret) return ['/bin/sh', '-c', script]
  const variable = secretArgumentName(key)
  environment.set(variable, script)
  return ['/bin/sh', '-c', `eval "$${variable}"`]
}

/** The image may have no shell, so the agent must expand the secret words. */
function runDirectly(
  context: ServiceContext,
  environment: Environment,
  key: CommandKey,
  words: readonly string[],
): string[] {
  if (context.fleet.expandsSecretArguments)
    return words.map((word, index) => (isSubstituted(context, word) ? hideWord(environment, key, index, word) : word))
  if (words.some((word) => isSubstituted(context, word)))
    context.report.warn(
      key,
      'everyone who may read pods can see the values of its variables, because the fleet is too old to hide them; run "flotilla upgrade", or let a shell read them from the environment, as $$NAME',
    )
  return [...words]
}

/** There is no liveness probe, because Docker does not restart an unhealthy container. */
function mapHealthCheck(context: ServiceContext, environment: Environment): ServicePart {
  const { healthcheck = {} } = context.service
  const [form, ...words] = healthcheck.test ?? []
  if (healthcheck.disable || form === 'NONE') return {}
  // Docker takes zero for the default.
  const settings = {
    periodSeconds: parseDurationSeconds(healthcheck.interval) || undefined,
    timeoutSeconds: parseDurationSeconds(healthcheck.timeout) || undefined,
    failureThreshold: healthcheck.retries || undefined,
  }
  const startPeriodSeconds = parseDurationSeconds(healthcheck.start_period)
  if (form === undefined)
    return { podAnnotations: { [IMAGE_HEALTH_CHECK]: JSON.stringify({ ...settings, startPeriodSeconds }) } }

  const isSecret = words.some((word) => isSubstituted(context, word))
  const command =
    form === 'CMD-SHELL'
      ? runInShell(environment, 'healthcheck', words.join(' '), isSecret)
      : runDirectly(context, environment, 'healthcheck', words)
  const readinessProbe = {
    exec: { command },
    periodSeconds: settings.periodSeconds ?? HEALTH_DEFAULTS.periodSeconds,
    timeoutSeconds: settings.timeoutSeconds ?? HEALTH_DEFAULTS.timeoutSeconds,
    failureThreshold: settings.failureThreshold ?? HEALTH_DEFAULTS.failureThreshold,
  }
  return {
    container: { readinessProbe },
    podAnnotations: { [IMAGE_HEALTH_CHECK]: JSON.stringify({ startPeriodSeconds }) },
  }
}

function mapLifecycle(context: ServiceContext, environment: Environment): ContainerFields {
  const { post_start: postStart = [], pre_stop: preStop = [], stop_signal: signal } = context.service
  const lifecycle = {
    ...(postStart.length > 0 && { postStart: mapHooks(context, environment, 'post_start', postStart) }),
    ...(preStop.length > 0 && { preStop: mapHooks(context, environment, 'pre_stop', preStop) }),
    ...(signal && { stopSignal: /^(?:SIG|\d)/i.test(signal) ? signal.toUpperCase() : `SIG${signal.toUpperCase()}` }),
  }
  return Object.keys(lifecycle).length > 0 ? { lifecycle } : {}
}

function mapHooks(
  context: ServiceContext,
  environment: Environment,
  key: CommandKey,
  hooks: readonly ComposeHook[],
): { exec: { command: string[] } } {
  const [first] = hooks
  if (hooks.length === 1 && !first?.working_dir)
    return { exec: { command: runDirectly(context, environment, key, first?.command ?? []) } }
  const steps = hooks.map(({ command, working_dir: directory }) => {
    const line = (command ?? []).map(quoteForShell).join(' ')
    return directory ? `(cd ${quoteForShell(directory)} && ${line})` : line
  })
  const words = hooks.flatMap(({ command, working_dir: directory }) => [command ?? [], directory ?? []].flat())
  const isSecret = words.some((word) => isSubstituted(context, word))
  return { exec: { command: runInShell(environment, key, steps.join(' && '), isSecret) } }
}

export function quoteForShell(word: string): string {
  return /^[\w./:=@-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`
}

function mapEnvironment(context: ServiceContext, environment: Environment): ServicePart {
  if (environment.size === 0) return {}
  const names = [...environment.keys()]
  // An invalid name is often a mistyped line, which may contain the value.
  if (names.some((name) => environmentName(name) !== undefined))
    context.report.refuse('environment', 'a name is not printable ASCII; rename that variable')
  const bytes = [...environment.values()].reduce((total, value) => total + Buffer.byteLength(value), 0)
  if (bytes > MAX_SECRET_BYTES) context.report.refuse('environment', 'exceeds 1 MiB; mount large values as files')

  // `envFrom` is enough unless a name, such as `Logging:Level`, cannot be the key of a Secret.
  const areKeys = names.every((name) => configKey(name) === undefined)
  const toKey = (name: string): string => (areKeys ? name : `variable-${names.indexOf(name)}`)
  const contents = new Map([...environment].map(([name, value]) => [toKey(name), Buffer.from(value)]))
  const secret = buildSecret(context, 'env', contents)
  const secretName = secret.metadata.name
  const container: ContainerFields = areKeys
    ? { envFrom: [{ secretRef: { name: secretName } }] }
    : { env: names.map((name) => ({ name, valueFrom: { secretKeyRef: { name: secretName, key: toKey(name) } } })) }
  return { container, objects: [secret] }
}
