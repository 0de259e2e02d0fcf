/** Notices at once that a state directory was deleted or renamed. The periodic check finds every other loss. */
import { type FSWatcher, watch } from 'node:fs'
import { basename, dirname } from 'node:path'

/** Calls `onRemoval` when one of the directories may be gone. Returns a function that ends the watch. */
export function watchForRemoval(paths: readonly string[], onRemoval: () => void): () => void {
  const watchers = paths.flatMap((path) => watchParent(path, onRemoval) ?? [])
  return () => {
    for (const watcher of watchers) watcher.close()
  }
}

/** A watch on the directory itself would report each of the Unit's writes. chokidar would also scan the parent. */
function watchParent(path: string, onRemoval: () => void): FSWatcher | undefined {
  try {
    const watcher = watch(dirname(path), { persistent: false }, (event, name) => {
      if (event === 'rename' && name === basename(path)) onRemoval()
    })
    return watcher.on('error', onRemoval)
  } catch {
    // The parent is gone or unreadable, or the host has no inotify watch left.
    return undefined
  }
}
