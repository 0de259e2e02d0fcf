/** Builds a container's environment by the kubelet's rules. Pure. */
import type { ConfigMap, PersistentVolumeClaim, Secret, Service } from '../../crds/kubernetes/index.ts'
import { environmentName } from '../../crds/kubernetes/shared/names.ts'
import { CLUSTER_PORT } from '../../lib/domain/network/cluster-address.ts'
import { valueAt } from '../object-watcher.ts'
import { execSizeLimit, expandVariables } from './container-options.ts'
import { type DownwardApiContext, resolveFieldRef, resolveResourceRef } from './downward-api.ts'
import { containersOf, type PodContainer } from './plan.ts'
import { ContainerError } from './start-failure.ts'

/** Looks up objects in the pod's namespace; undefined if not found. */
export interface NamedObjects {
  configMap(name: string): Readonly<ConfigMap> | undefined
  secret(name: string): Readonly<Secret> | undefined
  claim(name: string): Readonly<PersistentVolumeClaim> | undefined
}

export interface EnvironmentSources extends NamedObjects {
  /** The cluster IP of the Service `kubernetes`. */
  readonly apiAddress: string
  /** The Services to expose as service link variables. */
  readonly services: readonly Readonly<Service>[]
}

/** Returns `NAME=value` lines. Throws a ContainerError if a required object or key is missing. */
export function buildEnvironment(
  container: PodContainer,
  facts: DownwardApiContext,
  objects: EnvironmentSources,
): string[] {
  const links = serviceLinks(objects.apiAddress, objects.services)
  const count = execSizeLimit()
  const found = new Map<string, string>()
  const set = (name: string, value: string) => found.set(count(name), count(value))
  for (const source of container.envFrom ?? [])
    for (const [name, value] of variablesFrom(source, objects)) set(name, value)
  const known = (name: string) => found.get(name) ?? links.get(name)
  for (const variable of container.env ?? []) {
    const value = variable.valueFrom
      ? valueFrom(variable.valueFrom, container, facts, objects)
      : expandVariables(variable.value ?? '', known)
    if (value !== undefined) set(variable.name, value)
  }
  const all = new Map([...links, ...found])
  return [...all].map(([name, value]) => `${name}=${value}`)
}

type EnvFrom = NonNullable<PodContainer['envFrom']>[number]

/** Skips keys that are not valid variable names. */
function variablesFrom({ prefix = '', configMapRef, secretRef }: EnvFrom, objects: NamedObjects): [string, string][] {
  const ref = configMapRef ?? secretRef
  if (ref === undefined) return []
  const data = configMapRef ? dataOfConfigMap(objects, ref.name) : dataOfSecret(objects, ref.name)
  if (data === undefined && !ref.optional) throw missingObject(configMapRef ? 'configmap' : 'secret', ref.name)
  return Object.entries(data ?? {})
    .map(([key, value]): [string, string] => [prefix + key, value])
    .filter(([name]) => environmentName(name) === undefined)
}

type ValueFrom = NonNullable<NonNullable<PodContainer['env']>[number]['valueFrom']>

/** Returns undefined if an optional source is missing, which leaves the variable unset. */
function valueFrom(
  { fieldRef, resourceFieldRef, configMapKeyRef, secretKeyRef, fileKeyRef }: ValueFrom,
  container: PodContainer,
  facts: DownwardApiContext,
  objects: NamedObjects,
): string | undefined {
  if (fieldRef) return withConfigError(() => resolveFieldRef(facts, fieldRef.fieldPath))
  if (resourceFieldRef)
    return withConfigError(() =>
      resolveResourceRef(facts, containerOf(facts, container, resourceFieldRef), resourceFieldRef),
    )
  if (fileKeyRef?.optional) return undefined
  if (fileKeyRef) throw configError('fileKeyRef is not supported; use configMapKeyRef or secretKeyRef')
  const ref = configMapKeyRef ?? secretKeyRef
  if (ref === undefined) return ''
  const { name, key, optional } = ref
  const kind = configMapKeyRef ? 'ConfigMap' : 'Secret'
  const data = configMapKeyRef ? dataOfConfigMap(objects, name) : dataOfSecret(objects, name)
  if (data === undefined && !optional) throw missingObject(kind.toLowerCase(), name)
  const value = valueAt(data, key)
  if (value === undefined && !optional)
    throw configError(`couldn't find key ${key} in ${kind} ${facts.pod.metadata.namespace}/${name}`)
  return value
}

function containerOf(
  { pod }: DownwardApiContext,
  own: PodContainer,
  { containerName }: { readonly containerName?: string | undefined },
): PodContainer {
  if (!containerName || containerName === own.name) return own
  const other = containersOf(pod.spec).find(({ name }) => name === containerName)
  if (other === undefined) throw new Error(`container ${containerName} not found`)
  return other
}

type Data = Readonly<Record<string, string>>

function dataOfConfigMap(objects: NamedObjects, name: string): Data | undefined {
  const object = objects.configMap(name)
  return object && (object.data ?? {})
}

function dataOfSecret(objects: NamedObjects, name: string): Data | undefined {
  const object = objects.secret(name)
  const data = object && Object.entries(object.data ?? {})
  return data && Object.fromEntries(data.map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]))
}

function withConfigError<T>(work: () => T): T {
  try {
    return work()
  } catch (error) {
    throw configError((error as Error).message)
  }
}

function missingObject(kind: string, name: string): ContainerError {
  return configError(`${kind} "${name}" not found`)
}

const configError = (message: string) => new ContainerError('CreateContainerConfigError', message)

type LinkedService = Pick<Service, 'metadata'> & {
  readonly spec: Pick<Service['spec'], 'clusterIP' | 'ports'>
}

/**
 * Service environment variables in the format of Docker links. The variables of the API, which every pod gets, and of
 * each Service that has a cluster IP.
 */
function serviceLinks(apiAddress: string, services: readonly LinkedService[]): Map<string, string> {
  const api: LinkedService = {
    metadata: { name: 'kubernetes' },
    spec: { clusterIP: apiAddress, ports: [{ name: 'https', protocol: 'TCP', port: CLUSTER_PORT }] },
  }
  return new Map([api, ...services].flatMap(variablesOf))
}

function variablesOf({ metadata, spec }: LinkedService): [string, string][] {
  const { clusterIP: address, ports = [] } = spec
  const [first] = ports
  if (!address || address === 'None' || first === undefined) return []
  const name = variableName(metadata.name)
  const url = ({ protocol, port }: typeof first) => `${protocol.toLowerCase()}://${address}:${port}`
  return [
    [`${name}_SERVICE_HOST`, address],
    [`${name}_SERVICE_PORT`, String(first.port)],
    ...ports.flatMap((port): [string, string][] =>
      port.name ? [[`${name}_SERVICE_PORT_${variableName(port.name)}`, String(port.port)]] : [],
    ),
    [`${name}_PORT`, url(first)],
    ...ports.flatMap((port): [string, string][] => {
      const prefix = `${name}_PORT_${port.port}_${port.protocol}`
      return [
        [prefix, url(port)],
        [`${prefix}_PROTO`, port.protocol.toLowerCase()],
        [`${prefix}_PORT`, String(port.port)],
        [`${prefix}_ADDR`, address],
      ]
    }),
  ]
}

const variableName = (name: string) => name.toUpperCase().replaceAll('-', '_')
