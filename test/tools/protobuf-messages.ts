/**
 * Generates api-server/http/protobuf/messages.json, whose format is described in tables.ts next to it. Field numbers
 * and types come from Kubernetes' .proto files; JSON names and the treatment of zero values come from the Go structs.
 *
 * Run: npx tsx test/tools/protobuf-messages.ts
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import protobuf from 'protobufjs'
import { API_TYPES, goPackage } from '../support/api/kubernetes-sources.ts'

const OUTPUT = resolve(import.meta.dirname, '../../api-server/http/protobuf/messages.json')

const GROUP_VERSIONS = [
  ...['admissionregistration', 'apps', 'authentication', 'authorization', 'autoscaling', 'batch', 'certificates'],
  ...['coordination', 'core', 'discovery', 'events', 'flowcontrol', 'networking', 'node', 'policy', 'rbac'],
  ...['resource', 'scheduling', 'storage'],
]
  .map((group) => `${group}/v1`)
  .concat('autoscaling/v2')

interface Source {
  readonly directory: string
  /** Default: every kind in the package, except lists. */
  readonly kinds?: readonly string[]
}

const SOURCES: readonly Source[] = [
  ...GROUP_VERSIONS.map((path) => ({ directory: goPackage(API_TYPES, `api/${path}`) })),
  { directory: goPackage(API_TYPES, 'api/batch/v1beta1'), kinds: ['CronJob'] },
  { directory: goPackage(API_TYPES, 'api/extensions/v1beta1'), kinds: ['Ingress'] },
  { directory: goPackage(API_TYPES, 'api/policy/v1beta1'), kinds: ['Eviction'] },
  {
    directory: goPackage(API_TYPES, 'apimachinery/pkg/apis/meta/v1'),
    kinds: ['CreateOptions', 'DeleteOptions', 'GetOptions', 'ListOptions', 'PatchOptions', 'UpdateOptions'],
  },
  { directory: goPackage(API_TYPES, 'apimachinery/pkg/runtime'), kinds: ['Unknown'] },
  { directory: goPackage(API_TYPES, 'apimachinery/pkg/api/resource'), kinds: [] },
  { directory: goPackage(API_TYPES, 'apimachinery/pkg/util/intstr'), kinds: [] },
  {
    directory: goPackage(API_TYPES, 'apiextensions-apiserver/pkg/apis/apiextensions/v1'),
    kinds: ['CustomResourceDefinition'],
  },
]

/** Debian does not package the aggregator's types. */
const API_SERVICE = {
  'apiregistration.k8s.io/v1': {
    APIService: '1:metadata:meta.k8s.io/v1.ObjectMeta 2:spec:APIServiceSpec 3:status:APIServiceStatus',
    APIServiceCondition:
      '1:type:string! 2:status:string! 3:lastTransitionTime:meta.k8s.io/v1.Time 4:reason:string 5:message:string',
    APIServiceSpec:
      '1:service:ServiceReference! 2:group:string 3:version:string 4:insecureSkipTLSVerify:bool 5:caBundle:bytes ' +
      '7:groupPriorityMinimum:int32! 8:versionPriority:int32!',
    APIServiceStatus: '1:conditions:[]APIServiceCondition',
    ServiceReference: '1:namespace:string 2:name:string 3:port:int32!',
  },
}

interface GoField {
  /** Empty for an embedded struct. */
  readonly name: string
  readonly keepsZero: boolean
}

interface GoPackage {
  /** The apiVersion, or the Go package's name if it is not an API group. */
  readonly name: string
  readonly structs: ReadonlyMap<string, string>
}

function readGoPackage(directory: string): GoPackage {
  const files = readdirSync(directory).filter((name) => name.endsWith('.go') && !/_test|generated/.test(name))
  const text = files.map((name) => readFileSync(join(directory, name), 'utf8')).join('\n')
  const structs = new Map<string, string>()
  for (const declaration of text.split('\ntype ')) {
    const name = /^(\w+) struct \{\n/.exec(declaration)?.[1]
    if (name) structs.set(name, declaration.slice(0, declaration.indexOf('\n}')))
  }
  const version = directory.slice(directory.lastIndexOf('/') + 1)
  const group = /^const GroupName = "(.*)"/m.exec(text)?.[1]
  return { name: group ? `${group}/${version}` : version, structs }
}

function goField(struct: string, number: number): GoField | undefined {
  const lines = struct.split('\n').map((line) => line.trim())
  const line = lines.find((one) => !one.startsWith('//') && new RegExp(`protobuf:"\\w+,${number},`).test(one))
  const tag = line && /json:"([^"]*)"/.exec(line)?.[1]
  if (!tag) return undefined
  const [name = '', ...options] = tag.split(',')
  const isPointer = /^\w+\s+\*/.test(line)
  return { name: name === '-' ? 'raw' : name, keepsZero: name !== '' && (isPointer || !options.includes('omitempty')) }
}

const root = new protobuf.Root()
const packages = new Map<unknown, GoPackage>()
const pending = new Set<protobuf.Type>()
for (const { directory, kinds } of SOURCES) {
  const parsed = protobuf.parse(readFileSync(join(directory, 'generated.proto'), 'utf8'), root, { keepCase: true })
  const namespace = root.lookup(parsed.package ?? '') as protobuf.Namespace
  const go = readGoPackage(directory)
  packages.set(namespace, go)
  const isKind = (name: string) => go.structs.get(name)?.includes('metav1.TypeMeta') && !name.endsWith('List')
  for (const name of kinds ?? namespace.nestedArray.map(({ name }) => name).filter(isKind))
    pending.add(namespace.lookupType(name))
}

function packageOf(type: protobuf.ReflectionObject): GoPackage {
  const found = packages.get(type.parent)
  if (found === undefined) throw new Error(`${type.fullName} is not in SOURCES`)
  return found
}

function describeField(owner: protobuf.Type, field: protobuf.Field): string {
  const { resolvedType: type } = field.resolve()
  if (type instanceof protobuf.Type) pending.add(type)
  const typeName = type && (type.parent === owner.parent ? type.name : `${packageOf(type).name}.${type.name}`)
  const go = goField(packageOf(owner).structs.get(owner.name) ?? '', field.id)
  // Types with their own JSON encoding have no JSON tags.
  const name = go?.name ?? field.name
  const collection = field.map ? '{}' : field.repeated ? '[]' : ''
  return `${field.id}:${name}:${collection}${typeName ?? field.type}${go?.keepsZero && !collection ? '!' : ''}`
}

const tables: Record<string, Record<string, string>> = { ...API_SERVICE }
// The loop also visits the types that describeField adds.
for (const type of pending) {
  const fields = type.fieldsArray.toSorted((a, b) => a.id - b.id).map((field) => describeField(type, field))
  const { name } = packageOf(type)
  tables[name] = { ...tables[name], [type.name]: fields.join(' ') }
}
const sorted = <T>(table: Record<string, T>) => Object.entries(table).sort(([a], [b]) => (a < b ? -1 : 1))
const ordered = Object.fromEntries(sorted(tables).map(([name, table]) => [name, Object.fromEntries(sorted(table))]))
writeFileSync(OUTPUT, `${JSON.stringify(ordered, undefined, 2)}\n`)
console.log(`wrote ${pending.size} messages to ${OUTPUT}`)
