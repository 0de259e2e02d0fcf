/** Creates Ingresses on a stage, and waits for their effects. */
import { Event, Secret } from '../../../crds/kubernetes/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import type * as builtIn from '../../../lib/domain/ingress/class.ts'
import { until } from '../until.ts'
import { send } from './objects.ts'
import { ADDRESS, type Stage } from './stage.ts'

type Spec = NonNullable<builtIn.Ingress['spec']>
const IN_DEFAULT = { namespace: 'default' }

/** The body of a successful answer, or the status of any other answer. */
export async function outcome(url: string, options?: Parameters<typeof send>[2]): Promise<string | number> {
  const { status, body } = await send(ADDRESS, url, options)
  return status === 200 ? body : status
}

export function driveStage(stage: () => Stage) {
  function create(name: string, spec: Spec, annotations: Record<string, string> = {}, namespace = 'default') {
    return stage().admin.create(Ingress, { metadata: { name, annotations }, spec }, { namespace })
  }

  function createSecret(name: string, stringData: Record<string, string>, type = 'Opaque') {
    return stage().admin.create(Secret, { metadata: { name }, type, stringData }, IN_DEFAULT)
  }

  async function eventually(read: () => Promise<unknown>, expected: unknown): Promise<void> {
    const holds = async () => {
      const actual = await read()
      if (JSON.stringify(actual) === JSON.stringify(expected)) return true
      throw new Error(JSON.stringify(actual))
    }
    await until(holds, { what: JSON.stringify(expected), timeoutMs: 15_000 }).catch((error: Error) => {
      throw new Error(`${error.message}\n${stage().machine.lines.slice(-2).join('\n')}`)
    })
  }

  const routes = (expected: Record<string, string | number>) =>
    eventually(() => Promise.all(Object.keys(expected).map((url) => outcome(url))), Object.values(expected))

  function warning(name: string, reason: string): Promise<string> {
    const find = async () =>
      (await stage().admin.list(Event)).items.find(
        (each) => each.involvedObject?.name === name && each.reason === reason,
      )?.message
    return until(find, { what: `${reason} on ${name}`, timeoutMs: 15_000 })
  }

  return { create, createSecret, eventually, routes, warning }
}
