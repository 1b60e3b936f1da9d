import logo from "../assets/logo.svg";
import { Icon, type IconName } from "../components/icon";
import { language, toggleLanguage, toggleTheme } from "../state/preferences";
import { t } from "../texts";

export const Brand = () => (
  <p class="brand">
    <img src={logo} width={26} height={26} alt="" />
    posthouse
  </p>
);

export function IconButton({ icon, label, onClick }: { icon: IconName; label: string; onClick: () => void }) {
  return (
    <button class="quiet" title={label} aria-label={label} onClick={onClick}>
      <Icon name={icon} />
    </button>
  );
}

export function Preferences() {
  return (
    <>
      <button class="quiet" lang={language === "ja" ? "en" : "ja"} onClick={toggleLanguage}>
        {t.otherLanguage}
      </button>
      <IconButton icon="theme" label={t.switchTheme} onClick={toggleTheme} />
    </>
  );
}
