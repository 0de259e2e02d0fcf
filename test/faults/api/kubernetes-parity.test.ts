// deadline: 200 s
/** Compares the served resources and their fields with those of a real kube-apiserver. */
import * as assert from 'uvu/assert'
import { type KubeApiServer, startKubeApiServer } from '../../integration/rbac/kube-apiserver.ts'
import { addApiDetailTests } from '../../suites/api-details.ts'
import { addStoredKindTests } from '../../suites/stored-kinds.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import type { Json, RawClient } from '../../support/api/raw-api.ts'
import { suiteOf } from '../../support/requirements.ts'

type Server = Pick<RawClient, 'request'>

const test = suiteOf('the API beside kube-apiserver', { needs: ['etcd', 'kube-apiserver'] })
let flotilla: TestServer
let kubernetes: KubeApiServer

test.before(async () => {
  flotilla = await startTestServer()
  kubernetes = await startKubeApiServer()
})
test.after(async () => {
  await flotilla?.[Symbol.asyncDispose]()
  await kubernetes?.[Symbol.asyncDispose]()
})

const get = async (server: Server, path: string): Promise<Json> => (await server.request('GET', path)).body

/** Such as `api/v1` and `apis/apps/v1`. */
async function groupPaths(server: Server): Promise<string[]> {
  const { groups } = await get(server, '/apis')
  const versions = groups.flatMap(({ versions }: Json) => versions)
  return ['api/v1', ...versions.map(({ groupVersion }: Json) => `apis/${groupVersion}`)]
}

/** The properties of each resource, by `GROUP_PATH/RESOURCE`. */
async function discover(server: Server): Promise<Map<string, string[]>> {
  const found = new Map<string, string[]>()
  for (const path of await groupPaths(server)) {
    const { resources } = await get(server, `/${path}`)
    for (const { name, kind, namespaced, verbs, shortNames = [], categories = [] } of resources)
      found.set(`${path}/${name}`, [
        kind,
        namespaced ? 'namespaced' : 'cluster',
        ...verbs,
        ...shortNames,
        ...categories,
      ])
  }
  return found
}

/** Each is listed in docs/reference/kubernetes.md. */
const DISCOVERY_DIFFERENCES: readonly string[] = [
  'api/v1/bindings is not served',
  'api/v1/componentstatuses is not served',
  'api/v1/nodes/proxy lacks create, delete, patch, update',
]

test('discovery lists the same resources, verbs and short names, except for the known differences', async () => {
  const [ours, theirs] = [await discover(flotilla), await discover(kubernetes)]
  const differences = [...theirs].flatMap(([resource, properties]) => {
    const served = ours.get(resource)
    if (served === undefined) return `${resource} is not served`
    const lacking = properties.filter((property) => !served.includes(property))
    return lacking.length > 0 ? `${resource} lacks ${lacking.join(', ')}` : []
  })
  assert.ok(theirs.size > 100, `compared only ${theirs.size} resources`)
  assert.equal(differences.toSorted(), DISCOVERY_DIFFERENCES)
})

test('/version has the same fields, and reports the same release', async () => {
  const [ours, theirs] = [await get(flotilla, '/version'), await get(kubernetes, '/version')]
  assert.equal(Object.keys(ours), Object.keys(theirs))
  for (const field of Object.keys(theirs).filter((name) => /major|minor/i.test(name)))
    assert.is(ours[field], theirs[field], field)
})

/** Follows references, and enters lists and maps. */
function unwrap(schema: Json, definitions: Json): Json {
  const reference = schema.$ref ?? schema.allOf?.[0].$ref
  if (reference) return unwrap(definitions[reference.split('/').at(-1)], definitions)
  const element = schema.items ?? schema.additionalProperties
  return typeof element === 'object' ? unwrap(element, definitions) : schema
}

interface Comparison {
  readonly ours: Json
  readonly theirs: Json
  readonly missing: string[]
  readonly kinds: string[]
  compared: number
}

/** A schema without properties accepts any field. Only those of Kubernetes are recursive. */
function compareFields(comparison: Comparison, ours: Json, theirs: Json, path: string): void {
  const { properties } = unwrap(ours, comparison.ours)
  if (properties === undefined) return
  for (const [name, field] of Object.entries(unwrap(theirs, comparison.theirs).properties ?? {})) {
    comparison.compared++
    if (properties[name] === undefined) comparison.missing.push(`${path}.${name}`)
    else compareFields(comparison, properties[name], field, `${path}.${name}`)
  }
}

function schemasByKind(definitions: Json): Map<string, Json> {
  return new Map(
    Object.values<Json>(definitions).flatMap((schema) =>
      (schema['x-kubernetes-group-version-kind'] ?? []).map(({ group, version, kind }: Json) => [
        `${group}/${version}/${kind}`,
        schema,
      ]),
    ),
  )
}

test('the OpenAPI schema of every common kind has all fields of Kubernetes', async () => {
  const [missing, kinds] = [[], []] as [string[], string[]]
  let compared = 0
  for (const path of await groupPaths(kubernetes)) {
    const schemasOf = async (server: Server) => (await get(server, `/openapi/v3/${path}`))?.components?.schemas ?? {}
    const comparison = {
      ours: await schemasOf(flotilla),
      theirs: await schemasOf(kubernetes),
      missing,
      kinds,
      compared,
    }
    const ours = schemasByKind(comparison.ours)
    for (const [kind, schema] of schemasByKind(comparison.theirs)) {
      if (!ours.has(kind) || !schema.properties.metadata || schema.properties.items) continue
      kinds.push(kind)
      compareFields(comparison, ours.get(kind), schema, kind)
    }
    compared = comparison.compared
  }
  console.log(`compared ${compared} fields of ${new Set(kinds).size} kinds with Kubernetes ${kubernetes.version}`)
  assert.ok(new Set(kinds).size >= 58 && compared > 5_000)
  assert.equal(missing, [])
})

addStoredKindTests(test, () => kubernetes)
addApiDetailTests(test, () => kubernetes)

test.run()
