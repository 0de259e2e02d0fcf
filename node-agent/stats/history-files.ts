/**
 * Keeps the 15-minute history across restarts, in a ring with one small file for each minute. The files are not synced:
 * gzip's checksum detects a damaged one, which leaves a gap.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { type LoadHistory, minuteOfStep, POINTS, STEPS_PER_MINUTE, type StepPoints, stepAt } from './history.ts'

const FILE_COUNT = POINTS / STEPS_PER_MINUTE + 1
const MAX_CONTENT_BYTES = 4 * 1_024 * 1_024

function fileOf(directory: string, minute: number): string {
  return join(directory, `recent-${minute % FILE_COUNT}`)
}

export async function saveLastMinute(history: LoadHistory, directory: string): Promise<void> {
  const steps = history.lastMinute()
  const [first] = steps
  if (first === undefined) return
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await writeFile(fileOf(directory, minuteOfStep(first.step)), gzipSync(JSON.stringify(steps)), { mode: 0o600 })
}

/** Never rejects. */
export async function restoreHistory(history: LoadHistory, directory: string, nowMs: number): Promise<void> {
  const currentStep = stepAt(nowMs)
  const currentMinute = minuteOfStep(currentStep)
  for (let minute = currentMinute - FILE_COUNT + 1; minute <= currentMinute; minute++) {
    try {
      const content = gunzipSync(await readFile(fileOf(directory, minute)), { maxOutputLength: MAX_CONTENT_BYTES })
      for (const saved of JSON.parse(content.toString()) as StepPoints[])
        if (minuteOfStep(saved.step) === minute && saved.step <= currentStep) history.add(saved)
    } catch {
      // The file is absent or damaged.
    }
  }
}
