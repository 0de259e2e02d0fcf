/** Applies manifests one object at a time, like `flotilla apply`. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { ignoreApiError, isApiError } from '../../../../lib/client/api-error.ts'
import {
  discover,
  objectPath,
  qualifiedName,
  type ResourceType,
  typeOfObject,
} from '../../../../lib/client/resources.ts'
import { applyObject, withDefaultNamespace } from '../../../../lib/domain/manifests/apply-object.ts'
import { RequestError, requests } from '../data/api.ts'
import { hrefOfObject } from '../hrefs.ts'
import type { Mark, ParsedManifest } from './manifest.ts'
import { marksForServerError } from './server-errors.ts'

export interface Step {
  /** `unit.flotilla.dev/web.service` */
  readonly name: string
  /** The actual or predicted result, or the error message. */
  readonly outcome: string
  readonly isRefused: boolean
  readonly href?: string
  readonly before?: ApiObject | undefined
  readonly after?: ApiObject
  readonly warnings: readonly string[]
  readonly marks: readonly Mark[]
}

const NAMESPACE = 'default'
const TIMEOUT_MS = 60_000

/** Never rejects: a failure is recorded in its step, and the remaining objects are still applied. */
export async function applyAll(
  all: readonly ParsedManifest[],
  { dryRun }: { readonly dryRun: boolean },
): Promise<Step[]> {
  const steps: Step[] = []
  let types: readonly ResourceType[] = []
  for (const one of all) {
    const { kind, metadata } = one.object
    try {
      // An earlier document may have just defined the kind.
      if (!types.some((type) => type.kind === kind)) types = await discover(requests)
      const type = typeOfObject(types, one.object.apiVersion, kind)
      steps.push(await applyOne(type, withDefaultNamespace(one.object, type, undefined, NAMESPACE), dryRun))
    } catch (error) {
      const name = `${kind.toLowerCase()}/${metadata.name}`
      steps.push({ name, warnings: [], ...(dryRun && waitsFor(one, all, error) ? DEFERRED : refused(one, error)) })
    }
  }
  return steps
}

async function applyOne(type: ResourceType, object: ApiObject, dryRun: boolean): Promise<Step> {
  const { name, namespace } = object.metadata
  const before = dryRun ? await find(objectPath(type, name, namespace)) : undefined
  const signal = AbortSignal.timeout(TIMEOUT_MS)
  const { outcome, object: after, warnings } = await applyObject(requests, type, object, { dryRun, signal })
  const summary = dryRun
    ? { outcome: PLANS[outcome] ?? outcome }
    : { outcome, href: hrefOfObject(type, object.metadata) }
  return { name: qualifiedName(type, name), ...summary, isRefused: false, before, after, warnings, marks: [] }
}

const PLANS: Readonly<Record<string, string>> = {
  created: 'will be created',
  configured: 'will be updated',
  unchanged: 'unchanged',
}

async function find(path: string): Promise<ApiObject | undefined> {
  const response = await requests.request('GET', path).catch(ignoreApiError(404))
  return response?.value as ApiObject | undefined
}

function refused(written: ParsedManifest, error: unknown): Pick<Step, 'outcome' | 'isRefused' | 'marks'> {
  const { message } = error as Error
  const marks = error instanceof RequestError ? marksForServerError(error, written) : []
  return {
    outcome: message,
    isRefused: true,
    marks: marks.length > 0 ? marks : [{ line: written.lineOf(''), message }],
  }
}

const DEFERRED = {
  outcome: 'will be applied after the namespace or CRD that this manifest defines',
  isRefused: false,
  marks: [],
}

/** A dry run creates nothing, so a namespace or CRD from another document does not exist yet. */
function waitsFor({ object }: ParsedManifest, all: readonly ParsedManifest[], error: unknown): boolean {
  const { namespace = NAMESPACE } = object.metadata
  return all.some(({ object: other }) => {
    if (other.kind === 'Namespace') return isApiError(error, 404) && other.metadata.name === namespace
    const { names } = (other as { readonly spec?: { readonly names?: { readonly kind?: string } } }).spec ?? {}
    return other.kind === 'CustomResourceDefinition' && names?.kind === object.kind && !isApiError(error)
  })
}
