/** Sends the problems that the diagnosis finds to NotificationReceivers. Nothing is loaded or run until one exists. */
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
import { startInBackground } from '../registry/reconciler.ts'
import type { NotifierDeps } from './sender.ts'

export function startNotifications(deps: NotifierDeps): () => Promise<void> {
  const { entries, watchers } = deps.registry.feed.cache(NotificationReceiver)
  let stop: (() => Promise<void>) | undefined
  const startIfNeeded = (): void => {
    if (entries.size > 0)
      stop ??= startInBackground(async (signal) => (await import('./notifier.ts')).run(deps, signal))
  }
  const unwatch = watchers.add({ deliver: startIfNeeded }, undefined)
  startIfNeeded()
  return async () => {
    unwatch()
    await stop?.()
  }
}
