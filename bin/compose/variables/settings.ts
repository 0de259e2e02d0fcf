/** Reads a service's settings back from its objects, so that the deployed and the new ones can be compared. Pure. */

import { RUN_AS_USER } from '../../../crds/keys/workloads.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { recordAt, recordsAt } from '../../../crds/kind/record.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { isOfType, SERVICES } from '../../../lib/client/resources.ts'
import { podAnnotations, podSpec } from '../../../lib/domain/operations/compose/state.ts'
import { isSecretArgumentName } from '../../../lib/domain/workloads/secret-arguments.ts'

export interface Setting {
  /** The service's key in the Compose file. */
  readonly key: string
  /** The name of a variable, or the target of a mount or port. */
  readonly entry?: string
  readonly value: string
}

type Container = Pod['spec']['containers'][number]

/** `objects` are the service's Secrets and Services. */
export function readSettings(workload: ApiObject, objects: readonly ApiObject[]): Setting[] {
  const spec = podSpec(workload)
  const [container] = spec.containers
  if (container === undefined) return []
  const environment = readEnvironment(container, objects)
  const toLine = (words: readonly string[] = []): string => words.map((word) => revealWord(word, environment)).join(' ')
  const { runAsUser, runAsGroup } = container.securityContext ?? {}
  const values = {
    // A resolved image has gained a digest, and the default tag.
    image: container.image?.split('@')[0]?.replace(/:latest$/, ''),
    entrypoint: toLine(container.command),
    // With an empty entrypoint, the command takes its place.
    command: toLine(container.args ?? container.command),
    healthcheck: toLine(container.readinessProbe?.exec?.command).replace(/^\/bin\/sh -c /, ''),
    post_start: toLine(container.lifecycle?.postStart?.exec?.command),
    pre_stop: toLine(container.lifecycle?.preStop?.exec?.command),
    working_dir: container.workingDir,
    hostname: spec.hostnameOverride ?? spec.hostname,
    user: podAnnotations(workload)[RUN_AS_USER] ?? [runAsUser, runAsGroup].filter((id) => id !== undefined).join(':'),
    'x-flotilla': objects.flatMap((object) => recordsAt(object.spec, 'rules').map(({ host }) => host)).join(' '),
  }
  const variables = [...environment].filter(([name]) => !isSecretArgumentName(name))
  return [
    ...Object.entries(values).map(([key, value = '']) => ({ key, value })),
    ...variables.map(([entry, value]) => ({ key: 'environment', entry, value })),
    ...readMounts(spec, container, objects),
    ...readPorts(container, objects),
  ]
}

function readSecret(objects: readonly ApiObject[], name: string | undefined): Map<string, string> {
  const secret = objects.find(({ kind, metadata }) => kind === 'Secret' && metadata.name === name)
  const entries = Object.entries(recordAt(secret, 'data') ?? {})
  return new Map(entries.map(([key, encoded]) => [key, Buffer.from(String(encoded), 'base64').toString()]))
}

function readEnvironment({ env = [], envFrom = [] }: Container, objects: readonly ApiObject[]): Map<string, string> {
  const environment = new Map(envFrom.flatMap(({ secretRef }) => [...readSecret(objects, secretRef?.name)]))
  for (const { name, valueFrom } of env) {
    const reference = valueFrom?.secretKeyRef
    if (reference) environment.set(name, readSecret(objects, reference.name).get(reference.key) ?? '')
  }
  return environment
}

/** Undoes the hiding and escaping of mapping/process.ts. */
function revealWord(word: string, environment: ReadonlyMap<string, string>): string {
  const hidden = word.split(/\W/).find(isSecretArgumentName)
  return hidden === undefined ? word.replaceAll('$$', '$') : (environment.get(hidden) ?? word)
}

function readMounts({ volumes = [] }: Pod['spec'], container: Container, objects: readonly ApiObject[]): Setting[] {
  return (container.volumeMounts ?? []).flatMap(({ name, mountPath: entry, subPath }) => {
    const { hostPath, secret } = volumes.find((volume) => volume.name === name) ?? {}
    const isFile = secret?.items?.[0]?.path === subPath
    const mount = { key: 'volumes', entry, value: JSON.stringify([name, hostPath?.path, subPath, isFile]) }
    const [content] = isFile ? readSecret(objects, secret?.secretName).values() : []
    return content === undefined ? [mount] : [mount, { key: 'configs', entry, value: content }]
  })
}

function readPorts({ ports = [] }: Container, objects: readonly ApiObject[]): Setting[] {
  const toSetting = (target: unknown, value: string): Setting => ({ key: 'ports', entry: String(target), value })
  const services = objects.filter((object) => isOfType(object, SERVICES))
  const published = services.filter(({ spec }) => spec.type === 'LoadBalancer' || spec.externalIPs?.length)
  return [
    ...ports.flatMap(({ containerPort, hostIP, hostPort }) =>
      hostPort ? toSetting(containerPort, `${hostIP}:${hostPort}`) : [],
    ),
    ...published.flatMap(({ spec }) =>
      (spec.ports ?? []).map(({ port, targetPort }) => toSetting(targetPort, `${spec.externalIPs ?? ''}:${port}`)),
    ),
  ]
}
