import { render } from "preact";

render(<h1>posthouse</h1>, document.body);
