// Ends the output with one line per test, in the form that scripts/checks/runner.py counts.
import type { Reporter, TestCase, TestResult } from '@playwright/test/reporter';

export default class Lines implements Reporter {
  private readonly lines: string[] = [];

  onTestEnd(test: TestCase, { status, duration }: TestResult) {
    const verdict = status === 'passed' ? 'ok' : 'FAIL';
    this.lines.push(`${verdict} ${test.title} (${(duration / 1000).toFixed(1)} s)`);
  }

  onEnd() {
    console.log(this.lines.join('\n'));
  }
}
