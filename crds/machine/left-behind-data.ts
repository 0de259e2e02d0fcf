/** The data of images' `VOLUME` paths that a machine keeps, although its workload runs without it. */
import * as z from 'zod'

export const LeftBehindData = z.strictObject({
  workload: z.string().describe('The workload, as NAMESPACE/KIND/NAME.'),
  path: z.string().describe("The VOLUME's path in the container."),
  directory: z.string().describe('Where the data is stored on the machine.'),
  since: z.string().describe('When the data was left behind.'),
})
export type LeftBehindData = z.output<typeof LeftBehindData>
