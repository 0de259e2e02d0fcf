/** `flotilla update window`. */
import { validateWindow } from '../../../crds/update-policy/reboot-windows.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { UPDATE_POLICIES } from '../../../lib/client/resources.ts'
import { createObject, patchObject } from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'

interface WindowOptions {
  readonly length: string
  readonly timezone?: string
  readonly policy: string
}

/** Replaces the policy's windows. A new policy covers the machines that have none. */
export async function setWindow({ api, out, signal }: Session, start: string, options: WindowOptions): Promise<void> {
  const { length, timezone = Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'UTC', policy: name } = options
  const window = { start, length, timezone }
  const problem = validateWindow(window)
  if (problem !== undefined) throw new Error(`invalid window: ${problem}`)

  const spec = { windows: [window] }
  const patched = await patchObject(api, UPDATE_POLICIES, name, { body: { spec }, signal }).catch(ignoreApiError(404))
  if (patched === undefined) await createObject(api, UPDATE_POLICIES, { metadata: { name }, spec }, { signal })
  await out.line(
    `updatepolicy/${name} ${patched ? 'configured' : 'created'}: its window opens at ${start} (${timezone}) for ${length}`,
  )
}
