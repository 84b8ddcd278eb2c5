export { Button, CopyButton } from './Button';
export { Chart, Sparkline } from './Chart';
export { Code, Tokens } from './Code';
export { Dialog } from './Dialog';
export { Checkbox, Field, PartitionPicker, SearchBox, Segmented } from './Field';
export { ConfirmByName, FormDialog } from './FormDialog';
export { GuardedButton } from './GuardedButton';
export { Icon, type IconName } from './Icon';
export { LossDialog } from './LossDialog';
export { Card, Details, PageHeader, Tabs, useTitle } from './Page';
export { Permitted } from './Permitted';
export {
  Alert,
  Empty,
  ErrorState,
  InlineError,
  Loaded,
  Loading,
  Notices,
  Warnings,
} from './States';
export { LocalTable, PagedTable, Table, type Column } from './Table';
export { TimeInput } from './TimeInput';
export { toast } from './Toasts';
export { Badge, Meter, Stat, Stats, type Tone } from './Values';
export { Name, Prose, Visible } from './Visible';
