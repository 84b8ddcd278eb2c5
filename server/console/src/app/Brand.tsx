import { Icon } from '../components';

export function Brand() {
  return (
    <span className="brand">
      <span className="brand-mark">
        <Icon name="topic" />
      </span>
      jangbu
    </span>
  );
}
